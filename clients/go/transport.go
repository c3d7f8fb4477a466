package quorate

// This file sends one HTTP request.

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

const maxResponseBytes = 16 << 20

// headers are those of a response, or of its line in a batch. Only there are names case-sensitive.
type headers interface{ Get(name string) string }

// A reply is what came of one attempt.
type reply struct {
	status int
	// outcome is the header Counter-Outcome.
	outcome string
	header  headers
	body    []byte
	// isOpen says that the body is a stream, which the call's caller reads.
	isOpen bool

	// err is set if there is no complete response. The next three fields describe it.
	err                             error
	wasSent, hasBadTLS, hasTimedOut bool
	// wasResent says that this is the reply to a second copy of the request, and that the first may have arrived.
	wasResent bool
}

// exchange sends a request by its own route.
func (n *node) exchange(ctx context.Context, r *request, timeout time.Duration) reply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.roundTrip(ctx, r, "application/json", readWhole)
}

func readWhole(response *http.Response, got *reply) {
	defer response.Body.Close()
	got.body, got.err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
}

// roundTrip passes the response, if there is one, to read, which must close its body.
func (n *node) roundTrip(ctx context.Context, r *request, accept string, read func(*http.Response, *reply)) reply {
	var connections atomic.Int32
	var hasBadTLS atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:          func(httptrace.GotConnInfo) { connections.Add(1) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { hasBadTLS.Store(err != nil && !isNetworkError(err)) },
	})
	outgoing, err := http.NewRequestWithContext(traced, r.method, n.url+r.path, strings.NewReader(r.body))
	if err != nil {
		return reply{err: err}
	}
	r.setHeader(outgoing.Header, accept, n.client.config.Token)
	response, err := n.client.transport.RoundTrip(outgoing)
	// If a reused connection breaks, net/http silently sends the request again.
	got := reply{err: err, wasSent: connections.Load() > 0, wasResent: connections.Load() > 1}
	if err == nil {
		got.status, got.header, got.outcome = response.StatusCode, response.Header, response.Header.Get("Counter-Outcome")
		read(response, &got)
	}
	if got.err != nil {
		// With TLS 1.3, a server rejects a client's certificate only after the handshake.
		got.hasBadTLS, got.hasTimedOut = hasBadTLS.Load() || isTLSAlert(got.err), ctx.Err() != nil
	}
	return got
}

func (r *request) setHeader(header http.Header, accept, token string) {
	header.Set("Accept", accept)
	if r.idempotencyKey != "" {
		header.Set("Idempotency-Key", keyField(r.idempotencyKey))
	}
	if r.retention != "" {
		header.Set("Idempotency-TTL", r.retention)
	}
	if r.limit != "" {
		header.Set("Quorate-Limit", r.limit)
	}
	if token != "" && r.limit != "" {
		// The endpoint for gateways ignores the standard header, which is the end user's.
		header.Set("Quorate-Token", token)
	} else if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
}

// isNetworkError reports whether a handshake failed because its connection broke or stalled, as it can in an outage.
func isNetworkError(err error) bool {
	var broken net.Error
	return (errors.As(err, &broken) && !isTLSAlert(err)) || errors.Is(err, context.Canceled) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

func isTLSAlert(err error) bool {
	var failure *net.OpError
	return errors.As(err, &failure) && (failure.Op == "remote error" || failure.Op == "local error")
}
