package flin

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

const (
	defaultTimeout     = 30 * time.Second
	defaultDialTimeout = 2 * time.Second
	// A large pool is cheap, because connections are only opened on demand.
	defaultPoolSize = 1024
)

// Options configures a [Client]. Only Seeds is required. A field that is set takes precedence over
// the URLs in Seeds.
type Options struct {
	// Seeds are the addresses of port 6380 on one or more nodes, or on a load balancer. Each is
	// host:port or a URL such as rediss://user:password@host:6380, and may list several hosts with
	// commas between them. The client learns the addresses of the other nodes from the seeds.
	Seeds []string
	// SeedsOnly sends all requests through the seeds, even if the nodes are reachable directly.
	SeedsOnly bool

	Username string
	Password string
	// TLS enables TLS with this configuration.
	TLS *tls.Config
	// CAFile enables TLS, and trusts only the certificates in this PEM file. The client reads the
	// file for each new connection, so the CA can be replaced without a restart.
	CAFile string

	// PoolSize is the maximum number of concurrent requests to each node. The default is 1024.
	// Workers and consumers use separate connections, so a busy pool cannot delay their renewals.
	PoolSize int
	// MinIdleConns is the number of idle connections to keep open to each node that is in use.
	MinIdleConns int
	// ConnMaxIdleTime is how long an idle connection remains usable. The default is 30 minutes.
	ConnMaxIdleTime time.Duration
	// DialTimeout limits the time to open a connection. The default is 2 seconds.
	DialTimeout time.Duration
	// Timeout limits each call, including its retries. The default is 30 seconds.
	Timeout time.Duration

	// Logger receives the client's log. The default is [slog.Default].
	Logger *slog.Logger
	// OnNewRedis is called with each go-redis client that runs requests, so that you can add hooks
	// for tracing or metrics. It must not use the [Client].
	OnNewRedis func(*redis.Client)
}

// parse validates the options, and returns the connection settings of each seed.
func (o Options) parse() ([]*redis.Options, error) {
	if o.PoolSize < 0 || o.MinIdleConns < 0 || o.DialTimeout < 0 || o.Timeout < 0 {
		return nil, errors.New(
			"PoolSize, MinIdleConns, DialTimeout and Timeout must not be negative")
	}
	if o.CAFile != "" {
		if _, err := readCAs(o.CAFile); err != nil {
			return nil, err
		}
	}

	var seeds []*redis.Options
	for _, text := range o.Seeds {
		for _, address := range splitSeeds(text) {
			seed, err := parseSeed(address)
			if err != nil {
				const advice = "use host:6380 or redis://:password@host:6380"
				return nil, fmt.Errorf("seed %d is invalid (%w); %s", len(seeds)+1, err, advice)
			}
			o.applyTo(seed)
			seeds = append(seeds, seed)
		}
	}
	if len(seeds) == 0 {
		return nil, errors.New("at least one seed is required, such as localhost:6380")
	}

	first := seeds[0]
	for _, seed := range seeds[1:] {
		sameUser := seed.Username == first.Username && seed.Password == first.Password
		sameScheme := (seed.TLSConfig == nil) == (first.TLSConfig == nil)
		if !sameUser || !sameScheme || seed.DB != first.DB {
			return nil, errors.New("all seeds must have the same scheme, credentials and database")
		}
	}
	return seeds, nil
}

func (o Options) applyTo(seed *redis.Options) {
	seed.Username = cmp.Or(o.Username, seed.Username)
	seed.Password = cmp.Or(o.Password, seed.Password)
	seed.PoolSize = cmp.Or(o.PoolSize, max(seed.PoolSize, 0), defaultPoolSize)
	seed.MinIdleConns = cmp.Or(o.MinIdleConns, seed.MinIdleConns)
	seed.ConnMaxIdleTime = cmp.Or(o.ConnMaxIdleTime, seed.ConnMaxIdleTime)
	seed.DialTimeout = cmp.Or(o.DialTimeout, seed.DialTimeout, defaultDialTimeout)
	seed.MaintNotificationsConfig = &maintnotifications.Config{
		Mode: maintnotifications.ModeDisabled,
	}

	switch {
	case o.TLS != nil:
		seed.TLSConfig = o.TLS.Clone()
	case seed.TLSConfig != nil:
		// Without a name, each node's certificate is checked against the host that is dialed.
		seed.TLSConfig.ServerName = ""
	case o.CAFile != "":
		seed.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	}
}

// dial opens a connection to the address in settings.
func (o Options) dial(ctx context.Context, settings *redis.Options) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: max(settings.DialTimeout, 0)}
	if settings.TLSConfig == nil {
		return dialer.DialContext(ctx, settings.Network, settings.Addr)
	}

	config := settings.TLSConfig
	if o.CAFile != "" {
		authorities, err := readCAs(o.CAFile)
		if err != nil {
			return nil, err
		}
		config = config.Clone()
		config.RootCAs = authorities
	}

	tlsDialer := &tls.Dialer{NetDialer: dialer, Config: config}
	return tlsDialer.DialContext(ctx, settings.Network, settings.Addr)
}

func readCAs(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read CAFile: %w", err)
	}

	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("CAFile %s contains no PEM certificate", path)
	}
	return authorities, nil
}

var (
	nextURL = regexp.MustCompile(`,\s*(rediss?://)`)
	// The groups are the scheme with the credentials, the hosts, and the database with the query.
	urlParts = regexp.MustCompile(`^(\w+://(?:[^/?]*@)?)([^/?@]*)(.*)$`)
)

// splitSeeds returns one address for each host in text. A password may contain commas too.
func splitSeeds(text string) []string {
	// Put each URL on its own line.
	lines := nextURL.ReplaceAllString(strings.TrimSpace(text), "\n$1")

	var addresses []string
	for line := range strings.SplitSeq(lines, "\n") {
		// A line is either a plain list of hosts, or a URL whose hosts share its other parts.
		var prefix, suffix string
		hostList := line
		if parts := urlParts.FindStringSubmatch(line); parts != nil {
			prefix = parts[1]
			hostList = parts[2]
			suffix = parts[3]
		}

		hosts := strings.Split(hostList, ",")
		for _, host := range hosts {
			host = strings.TrimSpace(host)
			if host == "" && len(hosts) > 1 {
				// In a URL, go-redis would treat the missing host as localhost.
				addresses = append(addresses, "")
				continue
			}
			addresses = append(addresses, prefix+host+suffix)
		}
	}
	return addresses
}

// parseSeed parses one address. Its errors omit the address, which may contain a password.
func parseSeed(address string) (*redis.Options, error) {
	if address == "" {
		return nil, errors.New("it is empty")
	}
	if strings.Contains(address, "://") || strings.HasPrefix(address, "unix:/") {
		seed, err := redis.ParseURL(address)
		if _, malformed := errors.AsType[*url.Error](err); malformed {
			return nil, errors.New(
				"the URL is malformed, or has special characters that are not percent-encoded")
		}
		return seed, err
	}

	host, port, err := net.SplitHostPort(address)
	if err != nil || strings.ContainsAny(host, "@/ ") {
		return nil, errors.New("it is neither host:port nor a URL")
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return nil, errors.New("the port is not a number from 1 to 65535")
	}

	host = cmp.Or(host, "localhost")
	return &redis.Options{Network: "tcp", Addr: net.JoinHostPort(host, port)}, nil
}
