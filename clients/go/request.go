package quorate

// This file implements docs/client-contract.md.

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// maxCalls is the most calls that can be pending. Further calls fail at once.
	maxCalls         = 10_000
	firstBackoff     = 20 * time.Millisecond
	maxBackoff       = time.Second
	maxResponseBytes = 16 << 20
	// maxSDKWait is the longest Retry-After that the SDKs of OpenAI and Anthropic wait for.
	maxSDKWait = time.Minute
	// slowAttempt is how long a canceled attempt must have waited for later calls to start at another node.
	slowAttempt = 50 * time.Millisecond
)

// A request is what each attempt sends, and what the client needs to know to judge the responses.
type request struct {
	method, path, body string
	header             http.Header
	// invalid is set if an argument can't be sent.
	invalid error
	// key makes a write safe to retry. It is empty for a read.
	key string
	// mayRepeat says that the caller chose the key, so an earlier call may have sent the same request.
	mayRepeat bool
	// forgetsRejection says that a delayed attempt can still succeed after another one was rejected.
	forgetsRejection bool
	// isUrgent marks a request for work that has been admitted, which must not wait behind new work.
	isUrgent bool
	// isSingleShot limits the call to one attempt.
	isSingleShot bool
	// timeout and attemptTimeout lower those of the client, if they are set.
	timeout, attemptTimeout time.Duration
}

// A retry is a failed attempt that another node, or the same one later, may do better at.
type retry struct {
	code, reason string
	// mayApply is false only if this attempt is certain to have no effect.
	mayApply bool
	// isMisconfigured marks a failure that isn't an outage, and therefore must not fail open.
	isMisconfigured bool
	hasTimedOut     bool
	// wait is set if the node is overloaded.
	wait time.Duration
}

// A call is the state of one request across its attempts.
type call struct {
	request
	result any
	// header is that of the 200.
	header http.Header
	// inDoubt says that an attempt without a result may have been applied, or may still be.
	inDoubt         bool
	isMisconfigured bool
	last            *retry
	// failures counts the attempts that failed without being cut short.
	failures int
}

// send tries one node after another until the outcome is known or time is up. It decodes a 200 into result, and returns
// its header.
func (c *Client) send(parent context.Context, r request, result any) (http.Header, error) {
	k := &call{request: r, result: result}
	if r.invalid != nil {
		err := &Error{Code: "invalid-argument", Detail: r.invalid.Error()}
		if r.method != http.MethodGet {
			err.outcome = ErrNotCounted
		}
		return nil, err
	}
	defer c.calls.Add(-1)
	if c.calls.Add(1) > maxCalls && !r.isUrgent {
		err := k.undecided("too-many-calls", fmt.Sprintf("%d calls are pending", maxCalls))
		err.isOutage = c.isDown.Load()
		return nil, err
	}
	ctx, cancel := context.WithTimeout(parent, lowered(c.config.Timeout, r.timeout))
	defer cancel()
	if isDecided, err := c.attempts(parent, ctx, k); isDecided {
		c.isDown.Store(false)
		if err != nil {
			return nil, err
		}
		return k.header, nil
	}

	var err *Error
	cause := endOf(parent)
	switch {
	case k.last != nil:
		err = k.undecided(k.last.code, "gave up; last attempt: "+k.last.reason)
	case cause != nil:
		err = k.undecided("no-response", cause.Error())
	default:
		err = k.undecided("too-many-calls", "timed out behind other calls")
	}
	err.cause = cause
	// The end of the caller's context proves nothing about the cluster. An end user could otherwise make a request fail
	// open by hanging up, or by using up its deadline.
	hasEvidence := cause == nil || (errors.Is(cause, context.DeadlineExceeded) && k.failures >= len(c.config.Nodes))
	err.isOutage = hasEvidence && !k.isMisconfigured && c.isDown.Load()
	return nil, err
}

// endOf is like ctx.Err, except that it doesn't lag behind the deadline, which a dialer can notice first.
func endOf(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() == nil && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// attempts reports whether a node has decided the call, and if so, returns its error. ctx is the caller's context,
// parent, plus the client's own timeout.
func (c *Client) attempts(parent, ctx context.Context, k *call) (bool, *Error) {
	lane := c.lane
	if k.isUrgent {
		lane = c.urgentLane
	}
	patience, backoff, overloads := lowered(c.config.AttemptTimeout, k.attemptTimeout), firstBackoff, 0
	for index := int64(-1); ctx.Err() == nil; {
		select {
		case lane <- struct{}{}:
		case <-ctx.Done():
			return false, nil
		}
		isPrompt := k.last != nil || len(lane) < cap(lane)
		if index < 0 {
			index = c.current.Load()
		}
		start := time.Now()
		failure, err := c.attempt(ctx, k, c.config.Nodes[index], patience)
		<-lane
		if failure == nil {
			if err != nil && (err.Status == http.StatusUnauthorized || err.Status == http.StatusForbidden) {
				c.leave(index) // Nodes reload their tokens one by one.
			}
			return true, err
		}
		k.inDoubt = k.inDoubt || failure.mayApply
		k.isMisconfigured = k.isMisconfigured || failure.isMisconfigured
		k.last = failure
		// An attempt that was cut short, by the caller or by the time spent in a backlog, doesn't show an outage.
		end := endOf(ctx)
		if end == nil || (isPrompt && endOf(parent) == nil) {
			k.failures++
			c.isDown.Store(!k.isMisconfigured)
		}
		// Its node may still be frozen, which callers that never wait for AttemptTimeout must get past too.
		if end == nil || (isPrompt && errors.Is(end, context.DeadlineExceeded)) || time.Since(start) >= slowAttempt {
			index = c.leave(index)
		}
		if failure.hasTimedOut {
			patience *= 2 // The whole cluster may just be slow.
		}
		pause := scaled(backoff, randomFraction())
		if failure.wait > 0 {
			// Quick retries would multiply the load.
			pause = scaled(failure.wait<<overloads, 1+randomFraction()/2)
			overloads++
		}
		if k.isSingleShot || !sleep(ctx, pause) {
			break
		}
		backoff = lowered(2*backoff, maxBackoff)
	}
	return false, nil
}

// leave returns the next node. Later calls start there too, unless another call has already moved on.
func (c *Client) leave(index int64) int64 {
	next := (index + 1) % int64(len(c.config.Nodes))
	c.current.CompareAndSwap(index, next)
	return next
}

// attempt returns a retry, or the error that ends the call, or neither after a success.
func (c *Client) attempt(ctx context.Context, k *call, node string, timeout time.Duration) (*retry, *Error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var connections atomic.Int32
	var hasBadTLS atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:          func(httptrace.GotConnInfo) { connections.Add(1) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { hasBadTLS.Store(err != nil && !isNetworkError(err)) },
	})
	response, body, err := c.exchange(ctx, k.request, node)
	// If a reused connection breaks, net/http silently sends the request again, and the first copy may have arrived.
	k.inDoubt = k.inDoubt || connections.Load() > 1
	if err != nil {
		return &retry{
			code:     "no-response",
			reason:   fmt.Sprintf("%s did not respond: %v", node, err),
			mayApply: connections.Load() > 0,
			// With TLS 1.3, a server rejects a client's certificate only after the handshake.
			isMisconfigured: hasBadTLS.Load() || isTLSAlert(err),
			hasTimedOut:     ctx.Err() != nil,
		}, nil
	}
	status, header := response.StatusCode, response.Header
	if status == http.StatusOK && (k.key == "" || header.Get("Counter-Outcome") != "") && decode(body, k.result) {
		k.header = header
		return nil, nil
	}
	var p problem
	if json.Unmarshal(body, &p) != nil || p.Detail == "" {
		p.Detail = fmt.Sprintf("%.200s", strings.TrimSpace(string(body)))
	}
	if header.Get("Quorate-Error") == "" || status >= 500 || status == http.StatusRequestTimeout {
		return retryOf(response, fmt.Sprintf("%s returned %d: %s", node, status, p.Detail)), nil
	}
	return nil, k.finalError(response, p)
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

func (c *Client) exchange(ctx context.Context, r request, node string) (*http.Response, []byte, error) {
	outgoing, err := http.NewRequestWithContext(ctx, r.method, node+r.path, strings.NewReader(r.body))
	if err != nil {
		return nil, nil, err
	}
	for name, values := range r.header {
		outgoing.Header[name] = values
	}
	outgoing.Header.Set("Accept", "application/json")
	if token := c.config.Token; token != "" && r.header.Get("Quorate-Limit") != "" {
		// The endpoint for gateways ignores the standard header, which is the end user's.
		outgoing.Header.Set("Quorate-Token", token)
	} else if token != "" {
		outgoing.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.transport.RoundTrip(outgoing)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response, body, err
}

// decode reports whether body is a node's whole response. Each of those names its counter.
func decode(body []byte, result any) bool {
	var named struct{ Name string }
	return json.Unmarshal(body, &named) == nil && named.Name != "" && json.Unmarshal(body, result) == nil
}

// A problem is the body of a node's error.
type problem struct {
	Detail string
	// Reason is more specific than the one code that the endpoint for gateways has for all rejections.
	Reason string
}

func retryOf(response *http.Response, reason string) *retry {
	status, header := response.StatusCode, response.Header
	code := header.Get("Quorate-Error")
	if code == "" {
		// A proxy can send any status for a request that it has forwarded.
		return &retry{code: "bad-response", reason: reason, mayApply: true, isMisconfigured: status < 500}
	}
	// The endpoint for gateways has no 520, so its 503 can stand for one.
	isUntried := (status == http.StatusServiceUnavailable || status == http.StatusRequestTimeout) && code != "limit-unavailable"
	if cause := header.Get("Quorate-Cause"); cause != "" {
		code = cause
	}
	failure := &retry{code: code, reason: reason, mayApply: !isUntried, isMisconfigured: code == "plan-unknown"}
	if header.Get("Quorate-Overloaded") != "" {
		if failure.wait = retryAfter(header); failure.wait == 0 {
			failure.wait = time.Second
		}
	}
	return failure
}

// finalError returns the error for a node's 4xx.
func (k *call) finalError(response *http.Response, p problem) *Error {
	header := response.Header
	code, outcome := header.Get("Quorate-Error"), header.Get("Counter-Outcome")
	err := &Error{Code: code, Detail: p.Detail, Status: response.StatusCode, Key: k.key, HoldStatus: header.Get("Hold-Status")}
	switch {
	case k.key == "":
	case code == "hold-ended":
		err.outcome = ErrHoldEnded
	case code == "key-reused" || code == "hold-mismatch" || code == "grant-mismatch":
		err.outcome = ErrMismatch
	case outcome == "refused" || code == "rate-limited":
		describeRejection(err, header, p)
		if k.inDoubt && k.forgetsRejection {
			unknown := k.undecided(code, "a retry was rejected: "+p.Detail)
			unknown.Status, unknown.rejection = err.Status, err
			return unknown
		}
	case outcome == "not-counted" && !k.inDoubt:
		err.outcome = ErrNotCounted
	default:
		err = k.undecided(code, p.Detail)
		err.Status = response.StatusCode
	}
	return err
}

func describeRejection(err *Error, header http.Header, p problem) {
	err.outcome = ErrNotCounted
	switch err.Code {
	case "out-of-bounds", "quota-exceeded", "contention", "no-plan", "blocked", "rate-limited":
		err.outcome = ErrOverLimit
	}
	if p.Reason != "" {
		err.Code = p.Reason
	}
	err.RetryAfter, err.Replayed = retryAfter(header), header.Get("Idempotent-Replayed") != ""
	err.Header = rateLimitHeader(header)
	// Keeps the SDKs of OpenAI and Anthropic from retrying, unless a short wait or a new key may help.
	if err.RetryAfter > maxSDKWait || (err.RetryAfter == 0 && !err.Replayed) {
		err.Header.Set("X-Should-Retry", "false")
	}
}

// undecided returns the error for a call that no counter has decided, and that says nothing about earlier calls.
func (k *call) undecided(code, reason string) *Error {
	err := &Error{Code: code, Detail: reason, Key: k.key}
	switch {
	case k.key == "":
	case k.inDoubt || k.mayRepeat:
		err.outcome, err.Detail = ErrUnknown, "the write may or may not be applied: "+reason
	default:
		err.outcome = ErrNotCounted
	}
	return err
}

func rateLimitHeader(from http.Header) http.Header {
	header := http.Header{}
	for _, name := range []string{"RateLimit", "RateLimit-Policy", "Retry-After"} {
		if value := from.Get(name); value != "" {
			header.Set(name, value)
		}
	}
	return header
}

func retryAfter(header http.Header) time.Duration {
	seconds, _ := strconv.ParseUint(header.Get("Retry-After"), 10, 32)
	return time.Duration(seconds) * time.Second
}

// lowered returns the shorter duration. A limit of 0 is none.
func lowered(duration, limit time.Duration) time.Duration {
	if limit > 0 && limit < duration {
		return limit
	}
	return duration
}

func scaled(duration time.Duration, factor float64) time.Duration {
	return time.Duration(float64(duration) * factor)
}

// sleep reports whether the whole duration has passed before ctx ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	if _, err := rand.Read(bytes); err != nil {
		panic("quorate: the system has no source of randomness: " + err.Error())
	}
	return bytes
}

func newID() string { return hex.EncodeToString(randomBytes(16)) }

// randomFraction is in [0, 1). Before Go 1.20, math/rand would give every process the same sequence.
func randomFraction() float64 { return float64(binary.BigEndian.Uint32(randomBytes(4))) / (1 << 32) }
