package flin_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"flin.io/flin"
)

// rule handles one command. forward runs the command on the node, and returns the encoded reply. The
// rule returns the reply for the client, or "" to close the connection.
type rule func(args []string, forward func() string) string

// proxy sits in front of the node at FLIN_URL, records commands and injects faults.
type proxy struct {
	t        *testing.T
	listener net.Listener
	url      string
	// A frozen proxy accepts connections and commands, but never replies to them.
	frozen atomic.Bool
	// A dead proxy closes each connection. It keeps its port, so that no other test receives it.
	dead atomic.Bool

	mutex    sync.Mutex
	rules    map[string]rule
	commands [][]string
	conns    []net.Conn
}

func newProxy(t *testing.T) *proxy {
	return newTLSProxy(t, nil)
}

func newTLSProxy(t *testing.T, config *tls.Config) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	if config != nil {
		listener = tls.NewListener(listener, config)
	}

	address, err := url.Parse(clusterURL)
	succeed(t, err)
	upstream := address.Host
	address.Host = listener.Addr().String()

	p := &proxy{t: t, listener: listener, url: address.String(), rules: map[string]rule{}}
	t.Cleanup(func() {
		p.kill()
		listener.Close()
	})
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(conn, upstream)
		}
	}()
	return p
}

// connect returns a client that cannot bypass the proxy.
func (p *proxy) connect() (*flin.Client, *logBuffer) {
	return connect(p.t, flin.Options{Seeds: []string{p.url}, SeedsOnly: true})
}

func (p *proxy) on(command string, handle rule) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.rules[command] = handle
}

// loseReply closes the connection after the next command of this name has returned a result.
func (p *proxy) loseReply(command string) {
	var lost atomic.Bool
	p.on(command, func(_ []string, forward func() string) string {
		reply := forward()
		if reply == "*0\r\n" || lost.Swap(true) {
			return reply
		}
		return ""
	})
}

// advertise replies to CLUSTER SLOTS with one range for each group of a leader and its replicas.
func (p *proxy) advertise(groups ...[]*proxy) {
	reply := fmt.Sprintf("*%d\r\n", len(groups))
	for index, group := range groups {
		size := 16384 / len(groups)
		reply += fmt.Sprintf("*%d\r\n:%d\r\n:%d\r\n", 2+len(group), index*size, (index+1)*size-1)
		for _, member := range group {
			reply += fmt.Sprintf("*2\r\n+127.0.0.1\r\n:%d\r\n", member.listener.Addr().(*net.TCPAddr).Port)
		}
	}
	p.on("CLUSTER", func([]string, func() string) string { return reply })
}

// seen returns the commands of this name that have arrived.
func (p *proxy) seen(command string) [][]string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(p.commands), func(args []string) bool { return args[0] != command })
}

func (p *proxy) kill() {
	p.dead.Store(true)

	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, conn := range p.conns {
		conn.Close()
	}
}

func (p *proxy) serve(client net.Conn, upstream string) {
	defer client.Close()
	node, err := net.Dial("tcp", upstream)
	if err != nil {
		return
	}
	defer node.Close()

	p.mutex.Lock()
	p.conns = append(p.conns, client)
	p.mutex.Unlock()

	requests := bufio.NewReader(client)
	replies := bufio.NewReader(node)
	for {
		request, args := readValue(requests)
		if len(args) == 0 || p.dead.Load() {
			return
		}
		args[0] = strings.ToUpper(args[0])

		p.mutex.Lock()
		p.commands = append(p.commands, args)
		handle := p.rules[args[0]]
		p.mutex.Unlock()
		if handle == nil {
			handle = func(_ []string, forward func() string) string { return forward() }
		}

		var reply string
		if !p.frozen.Load() {
			reply = handle(args, func() string {
				io.WriteString(node, request)
				reply, _ := readValue(replies)
				return reply
			})
		}
		if p.frozen.Load() {
			io.Copy(io.Discard, requests)
			return
		}
		if reply == "" {
			return
		}
		io.WriteString(client, reply)
	}
}

// readValue returns the encoding of the next RESP value, and the bulk strings in it.
func readValue(reader *bufio.Reader) (encoded string, texts []string) {
	line, err := reader.ReadString('\n')
	if err != nil {
		return "", nil
	}
	length, _ := strconv.Atoi(strings.TrimSpace(line[1:]))

	switch {
	case strings.Contains("$=!", line[:1]) && length >= 0:
		body := make([]byte, length+2)
		io.ReadFull(reader, body)
		return line + string(body), []string{string(body[:length])}
	case line[0] == '%':
		length *= 2
	case line[0] != '*' && line[0] != '~':
		return line, nil
	}

	parts := []string{line}
	for range length {
		element, inner := readValue(reader)
		parts = append(parts, element)
		texts = append(texts, inner...)
	}
	return strings.Join(parts, ""), texts
}
