package flin

import "strings"

const slotCount = 16384

// slotRange is a run of hash slots that have the same leader. Both ends are included.
type slotRange struct {
	first  int
	last   int
	leader string
}

// slotOf returns a key's hash slot as in Redis Cluster: the CRC-16/XMODEM of the key, or of its
// {hash tag} if it has one.
func slotOf(key string) int {
	if _, rest, ok := strings.Cut(key, "{"); ok {
		if tag, _, ok := strings.Cut(rest, "}"); ok && tag != "" {
			key = tag
		}
	}

	const polynomial = 0x1021
	var crc uint16
	for index := range len(key) {
		crc ^= uint16(key[index]) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ polynomial
			} else {
				crc <<= 1
			}
		}
	}
	return int(crc) % slotCount
}
