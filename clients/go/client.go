// Package quorate is the Go client for Quorate, a replicated database of exact counters.
//
//	client, err := quorate.New(quorate.Config{Nodes: []string{"http://10.0.0.1:7777", "http://10.0.0.2:7777"}})
//	...
//	_, err = client.Add(ctx, "calls:alice", 1, &quorate.AddOptions{Bounds: quorate.Bounds{Limits: []string{"100/1m"}}})
//	if errors.Is(err, quorate.ErrOverLimit) {
//		// Nothing was counted.
//	}
//
// A call fails over between the nodes, and never applies a write twice. A write that doesn't succeed returns an [*Error]
// that matches one of [ErrNotCounted], [ErrMismatch], [ErrHoldEnded] and [ErrUnknown], which is true for all of its
// attempts. That includes a call whose context has ended.
//
// Every pointer to options may be nil.
package quorate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	localNodes            = "http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779"
	defaultTimeout        = 10 * time.Second
	defaultAttemptTimeout = 2 * time.Second
	// concurrency is the most calls in flight, both for new work and for the holds of work that has been admitted.
	concurrency = 256
	// idleTimeout is below the 65 seconds after which a node closes an idle connection.
	idleTimeout = 30 * time.Second
)

// Config configures a [Client]. Only Nodes is required.
type Config struct {
	// Nodes are the URLs of the nodes, such as "https://10.0.0.1:7777".
	Nodes []string
	// Token is from "quorate tokens add", if the cluster requires one.
	Token string
	// TLS configures https connections. If it is nil, they trust the system's CAs.
	TLS *tls.Config
	// Timeout limits a call, including its retries, unless its context ends sooner. The default is 10 seconds.
	Timeout time.Duration
	// AttemptTimeout is how long to wait for one node. It doubles after each attempt that times out. The default is
	// 2 seconds.
	AttemptTimeout time.Duration
	// OnCommitFailed gets each [FailedCommit] once. It may be called concurrently, and must not call [Client.Close]. By
	// default, it logs the commit with the log package.
	OnCommitFailed func(FailedCommit, error)
}

// ConfigFromEnv reads the comma-separated QUORATE_NODES, QUORATE_TOKEN, and the CA file in QUORATE_TLS_CA. The nodes
// default to the cluster that "quorate cluster" starts on this machine.
func ConfigFromEnv() (Config, error) {
	nodes := os.Getenv("QUORATE_NODES")
	if nodes == "" {
		// Otherwise the client would quietly use a cluster on this machine.
		for _, name := range []string{"QUORATE_NODE", "QUORATE_URL"} {
			if os.Getenv(name) != "" {
				return Config{}, errors.New("quorate: " + name + " is not a setting. Rename it to QUORATE_NODES")
			}
		}
		nodes = localNodes
	}
	config := Config{Token: os.Getenv("QUORATE_TOKEN")}
	scheme := "http"
	if file := os.Getenv("QUORATE_TLS_CA"); file != "" {
		scheme = "https"
		pem, err := os.ReadFile(file)
		if err != nil {
			return Config{}, fmt.Errorf("quorate: reading QUORATE_TLS_CA: %w", err)
		}
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !config.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return Config{}, fmt.Errorf("quorate: %s has no certificate", file)
		}
	}
	for _, node := range strings.Split(nodes, ",") {
		config.Nodes = append(config.Nodes, urlOf(strings.TrimSpace(node), scheme))
	}
	return config, nil
}

var endsInPort = regexp.MustCompile(`:\d+$`)

// urlOf takes a URL, or a host with an optional port, as the quorate command does.
func urlOf(node, scheme string) string {
	if node == "" || strings.Contains(node, "/") {
		return node
	}
	if strings.Count(node, ":") > 1 && !strings.HasPrefix(node, "[") {
		node = "[" + node + "]"
	}
	if !endsInPort.MatchString(node) {
		node += ":7777"
	}
	return scheme + "://" + node
}

// Client is safe for concurrent use. Create one per process, and close it at shutdown.
type Client struct {
	config Config
	// Unlike an http.Client, a transport follows no redirects, which would turn a write into a read.
	transport *http.Transport
	nodes     []*node
	// current is the index of the node at which calls start.
	current atomic.Int64
	// leader is where writes start instead, if it is set: the leader, or the next node to try in the search for it.
	leader atomic.Pointer[node]
	// lane and urgentLane have one element per call in flight.
	lane, urgentLane chan struct{}
	calls            atomic.Int64
	// isDown says whether the latest call that had its turn met an outage. Calls that never get one can't tell.
	isDown atomic.Bool
	// keyRetention is how long the cluster is asked to remember a generated key, as a time.Duration.
	keyRetention atomic.Int64
	doubts       doubts

	// background is the context of the requests that outlive a call. Close cancels it.
	background context.Context
	abandon    context.CancelFunc

	mu       sync.Mutex
	changed  *sync.Cond // signaled when jobs or settling drops
	jobs     int        // running or settling
	settling int
	running  map[*Job]struct{}
	isClosed bool
}

var validToken = regexp.MustCompile(`^[!-~]*$`)

// New checks the configuration and returns a client. It makes no connection.
func New(config Config) (*Client, error) {
	nodes, err := checkNodes(config.Nodes)
	if err != nil {
		return nil, err
	}
	config.Nodes = nodes
	// A token from a file may have its line break and its byte order mark.
	config.Token = strings.Trim(config.Token, "\ufeff \t\r\n")
	if !validToken.MatchString(config.Token) {
		return nil, errors.New(`quorate: the token must be the output of "quorate tokens add", without whitespace`)
	}
	if config.Timeout < 0 || config.AttemptTimeout < 0 {
		return nil, errors.New("quorate: a timeout must not be negative")
	}
	if config.Timeout == 0 {
		config.Timeout = defaultTimeout
	}
	if config.AttemptTimeout == 0 {
		config.AttemptTimeout = defaultAttemptTimeout
	}
	if config.OnCommitFailed == nil {
		config.OnCommitFailed = func(commit FailedCommit, err error) {
			log.Printf("quorate: could not commit %d to the hold %q on %q; repeat it with force by %s: %v",
				commit.Amount, commit.ID, commit.Name, commit.RepeatBy.UTC().Format(time.RFC3339), err)
		}
	}
	c := &Client{
		config: config,
		transport: &http.Transport{
			TLSClientConfig:     config.TLS.Clone(),
			TLSHandshakeTimeout: config.Timeout,
			TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{}, // only HTTP/1.1
			DisableCompression:  true,
			MaxIdleConnsPerHost: concurrency,
			IdleConnTimeout:     idleTimeout,
		},
		lane:       make(chan struct{}, concurrency),
		urgentLane: make(chan struct{}, concurrency),
		running:    map[*Job]struct{}{},
	}
	for index, url := range nodes {
		c.nodes = append(c.nodes, newNode(c, index, url))
	}
	c.keyRetention.Store(int64(retentionFor(config.Timeout)))
	c.current.Store(int64(randomFraction() * float64(len(nodes))))
	c.background, c.abandon = context.WithCancel(context.Background())
	c.changed = sync.NewCond(&c.mu)
	return c, nil
}

func checkNodes(nodes []string) ([]string, error) {
	if len(nodes) == 0 {
		return nil, errors.New("quorate: Nodes must have at least one URL")
	}
	checked := make([]string, len(nodes))
	for i, node := range nodes {
		checked[i] = strings.TrimRight(strings.TrimSpace(node), "/")
		u, err := url.Parse(checked[i])
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil ||
			strings.ContainsAny(node, "?#") {
			return nil, fmt.Errorf("quorate: a node must be a URL such as http://10.0.0.1:7777; got %q", node)
		}
	}
	return checked, nil
}
