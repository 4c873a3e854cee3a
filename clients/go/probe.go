package flin

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A node answers a probe from memory, so this timeout is generous. It is about as long as an
// election.
const probeTimeout = 1500 * time.Millisecond

// view is what a node knows about its cluster. It is empty if the user may not see that.
type view struct {
	id     string
	ranges []slotRange
	// The addresses of all leaders and replicas.
	members []string
}

// probe checks that the node responds on a new connection, and returns its view.
func (n *node) probe(ctx context.Context) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	// go-redis would log each failed dial, although unreachable members are normal behind a proxy.
	conn, err := n.cluster.options.dial(ctx, n.settings)
	if err != nil {
		return view{}, err
	}
	defer conn.Close()

	settings := n.clientSettings()
	settings.PoolSize = 1
	settings.MinIdleConns = 0
	settings.Dialer = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	client := redis.NewClient(settings)
	defer client.Close()

	if n.cluster.options.SeedsOnly {
		return view{}, unlessReply(client.Ping(ctx).Err())
	}

	// After READONLY, the slot map also lists the replicas, which can name a dead leader's
	// successor.
	pipeline := client.Pipeline()
	pipeline.Do(ctx, "READONLY")
	slots := pipeline.Do(ctx, "CLUSTER", "SLOTS")
	info := pipeline.Do(ctx, "INFO", "flin")
	if _, err := pipeline.Exec(ctx); unlessReply(err) != nil {
		return view{}, err
	}

	found := parseSlots(slots.Val())
	for line := range strings.Lines(toString(info.Val())) {
		if id, ok := strings.CutPrefix(line, "cluster_id:"); ok {
			found.id = strings.TrimSpace(id)
		}
	}
	return found, nil
}

// unlessReply returns nil for an error reply, which proves that the node is alive.
func unlessReply(err error) error {
	if errorCode(err) != "" {
		return nil
	}
	return err
}

// parseSlots parses the reply to CLUSTER SLOTS. Each row holds the first slot, the last slot, the
// leader and the replicas.
func parseSlots(reply any) view {
	var found view
	for _, row := range toSlice(reply) {
		var addresses []string
		for index := 2; index < len(toSlice(row)); index++ {
			member := at(row, index)
			port := strconv.FormatInt(toInt(at(member, 1)), 10)
			addresses = append(addresses, net.JoinHostPort(toString(at(member, 0)), port))
		}
		if len(addresses) == 0 {
			continue
		}

		slots := slotRange{
			first:  int(toInt(at(row, 0))),
			last:   int(toInt(at(row, 1))),
			leader: addresses[0],
		}
		found.ranges = append(found.ranges, slots)
		found.members = append(found.members, addresses...)
	}

	slices.SortFunc(found.ranges, func(a, b slotRange) int { return cmp.Compare(a.first, b.first) })
	slices.Sort(found.members)
	found.members = slices.Compact(found.members)
	return found
}
