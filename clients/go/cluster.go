package flin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A cluster has two kinds of nodes. A seed is an address that the application supplied, and serves
// every key by forwarding it to the leader. A member is an address from the slot map, and serves
// only the keys that it leads. A request goes to its leader if a probe has reached that member, and
// to a seed otherwise. A member that is unreachable from here therefore never delays a request.
//
// Probes run when a request fails or is slow, and when the slot map is old. An idle client sends
// nothing. The cluster client of go-redis is not used, because it has no such fallback to the seeds
// and takes a minute to abandon a frozen node.

const (
	// How long the slot map is used before a request triggers a refresh.
	slotMapLifetime = 10 * time.Second
	// The minimum time between two probes of a node.
	probeInterval = 250 * time.Millisecond
	// The number of healthy nodes that a refresh asks for the slot map.
	probeSample = 3
)

// health is the result of a node's last probe. Better values sort first.
type health int

const (
	up health = iota - 1
	unknown
	down
)

// cluster decides which node receives each request.
type cluster struct {
	options Options
	// This context is canceled with ErrClosed when the client is closed.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// The client that is exposed as [Client.Redis].
	redis *redis.Client
	// This client shares the pool of redis, but not the hooks that the application adds to redis.
	twin  *redis.Client
	seeds []*node

	mutex   sync.Mutex
	members map[string]*node
	// The ranges are sorted by slot.
	ranges []slotRange
	// The cluster ID that the seeds report, if they are allowed to.
	id          string
	refreshedAt time.Time
	// The index of the seed to try first when several are equally healthy. It advances when that
	// seed fails.
	turn int
}

func newCluster(options Options, seeds []*redis.Options) *cluster {
	// Only the seeds' port serves databases other than 0.
	if seeds[0].DB != 0 || seeds[0].Network != "tcp" {
		options.SeedsOnly = true
	}

	c := &cluster{options: options}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	for _, settings := range seeds {
		c.seeds = append(c.seeds, newNode(c, settings, true))
	}

	settings := *seeds[0]
	settings.ReadTimeout = cmp.Or(settings.ReadTimeout, 15*time.Second)
	settings.DialTimeout *= time.Duration(len(seeds))
	settings.ContextTimeoutEnabled = true
	settings.Dialer = c.dialAnySeed
	c.redis = redis.NewClient(&settings)
	c.twin = c.redis.WithTimeout(settings.ReadTimeout)
	if options.OnNewRedis != nil {
		options.OnNewRedis(c.redis)
	}
	return c
}

// dialAnySeed connects to the healthiest seed that accepts a connection.
func (c *cluster) dialAnySeed(ctx context.Context, _, _ string) (conn net.Conn, err error) {
	c.mutex.Lock()
	seeds := c.seedsByHealth()
	c.mutex.Unlock()

	for _, seed := range seeds {
		conn, err = c.options.dial(ctx, seed.settings)
		if err == nil {
			break
		}
	}

	if len(seeds) > 1 {
		c.refresh(nil)
	}
	return conn, err
}

// route groups the requests by the node that should receive their next attempt.
func (c *cluster) route(requests []*request) map[*node][]*request {
	if c.isRedisClosed() {
		c.close()
	}

	c.mutex.Lock()
	defer c.mutex.Unlock()
	if time.Since(c.refreshedAt) > slotMapLifetime {
		c.startProbes(nil)
	}

	pipelines := map[*node][]*request{}
	for _, r := range requests {
		r.lastNode = c.choose(slotOf(r.key), r.lastNode)
		pipelines[r.lastNode] = append(pipelines[r.lastNode], r)
	}
	return pipelines
}

// isRedisClosed reports whether the application has called Close on [Client.Redis], which closes
// the whole client. go-redis checks its pool before the context, so nothing is sent.
func (c *cluster) isRedisClosed() bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return errors.Is(c.twin.Ping(ctx).Err(), ErrClosed)
}

// choose returns the best node for a slot. failed is the node of the previous attempt, or nil.
func (c *cluster) choose(slot int, failed *node) *node {
	leader := c.leader(slot)
	if leader != nil && leader.health == up && leader != failed {
		return leader
	}

	// Any seed can forward the request to the leader.
	if failed == c.seeds[c.turn] {
		c.turn = (c.turn + 1) % len(c.seeds)
	}
	seed := c.seedsByHealth()[0]
	if seed.health != down {
		return seed
	}

	// All seeds are down. A member that is not the leader rejects the request, which triggers a
	// refresh of the slot map.
	if leader != nil && leader.health == up {
		return leader
	}
	for _, member := range c.members {
		if member.health == up {
			return member
		}
	}
	return seed
}

func (c *cluster) leader(slot int) *node {
	index, _ := slices.BinarySearchFunc(c.ranges, slot, func(r slotRange, slot int) int {
		return cmp.Compare(r.last, slot)
	})
	if index == len(c.ranges) || c.ranges[index].first > slot {
		return nil
	}
	return c.members[c.ranges[index].leader]
}

func (c *cluster) seedsByHealth() []*node {
	seeds := slices.Concat(c.seeds[c.turn:], c.seeds[:c.turn])
	slices.SortStableFunc(seeds, func(a, b *node) int { return cmp.Compare(a.health, b.health) })
	return seeds
}

func (c *cluster) nodes() []*node {
	return slices.AppendSeq(slices.Clone(c.seeds), maps.Values(c.members))
}

// refresh updates the slot map and the health of the nodes in the background. suspect is a node
// that has failed or is slow, or nil.
func (c *cluster) refresh(suspect *node) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.startProbes(suspect)
}

// startProbes is like refresh, for a caller that holds the mutex.
func (c *cluster) startProbes(suspect *node) {
	if c.options.SeedsOnly && len(c.seeds) == 1 {
		return
	}
	if suspect != nil {
		c.startProbe(suspect)
	}
	if time.Since(c.refreshedAt) < probeInterval {
		return
	}
	c.refreshedAt = time.Now()

	// Probe all seeds, all members that are not up, and a random sample of the other members.
	nodes := c.nodes()
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	sampled := 0
	for _, node := range nodes {
		if node.isSeed || node.health != up {
			c.startProbe(node)
		} else if node != suspect && sampled < probeSample {
			c.startProbe(node)
			sampled++
		}
	}
}

func (c *cluster) startProbe(node *node) {
	if node.probing || time.Since(node.probedAt) < probeInterval || c.ctx.Err() != nil {
		return
	}
	node.probing = true
	node.probedAt = time.Now()

	go func() {
		view, err := node.probe(c.ctx)
		c.finishProbe(node, view, err)
	}()
}

func (c *cluster) finishProbe(node *node, view view, err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	node.probing = false
	if c.ctx.Err() != nil {
		return
	}

	// Behind a tunnel, an advertised address may belong to a node of an unrelated cluster.
	foreign := !node.isSeed && (len(view.ranges) == 0 || (c.id != "" && view.id != c.id))
	if err != nil || foreign {
		node.health = down

		// The attempts in progress are only abandoned if another node can serve them.
		if c.hasHealthyNode() {
			node.disconnect(true)
		}
		return
	}

	node.health = up
	if node.isSeed && view.id != "" {
		c.id = view.id
	}
	if len(view.ranges) > 0 {
		c.replaceSlotMap(view)
	}
}

func (c *cluster) replaceSlotMap(view view) {
	members := map[string]*node{}
	for _, address := range view.members {
		members[address] = c.members[address]
		if members[address] == nil {
			settings := *c.seeds[0].settings
			settings.Addr = address
			members[address] = newNode(c, &settings, false)
			c.startProbe(members[address])
		}
	}

	for address, member := range c.members {
		if members[address] == nil {
			member.close()
		}
	}
	c.members = members
	c.ranges = view.ranges
}

func (c *cluster) hasHealthyNode() bool {
	return slices.ContainsFunc(c.nodes(), func(n *node) bool { return n.health == up })
}

// isReplaceable reports whether the node is down while another node is up.
func (c *cluster) isReplaceable(node *node) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return node.health == down && c.hasHealthyNode()
}

func (c *cluster) close() {
	c.cancel(ErrClosed)

	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, node := range c.nodes() {
		node.close()
	}
}
