package quorate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"strings"
	"time"
)

// maxCheckTime is below the two minutes for which a node remembers the ID of a check. A later retry could count again.
const maxCheckTime = time.Minute

// Enforce charges one incoming request to a customer's plan, and returns the RateLimit headers for its response.
//
// Unlike [Client.Add], which reports work that is done, it also rejects under a policy in soft mode, and fails for a
// name that has neither a policy nor a limit. A cost of 0 is free, but is rejected if nothing remains. The code of an
// [ErrOverLimit] is "quota-exceeded", "rate-limited", "blocked", "no-plan" or "uncountable". To fail open, admit the
// request only after [ErrOutage].
func (c *Client) Enforce(ctx context.Context, name string, cost int64, bounds *Bounds) (http.Header, error) {
	header, err := c.send(ctx, check(name, cost, orZero(bounds), "request"), &struct{}{})
	if err != nil {
		return nil, err
	}
	return rateLimitHeader(header), nil
}

// check returns a request to the endpoint for gateways. The kind "request" charges at once, and "hold" places a hold
// with the default TTL.
func check(name string, cost int64, bounds Bounds, kind string) request {
	r := newRequest(http.MethodPost, nil, "gateway", name)
	// All requests without a customer would otherwise be admitted as the same one.
	if strings.Count(name, ":") == 1 && strings.HasSuffix(name, ":") {
		r.invalid = fmt.Errorf("the name %q was built from a missing value", name)
	}
	r.key, r.forgetsRejection, r.timeout = newID(), kind == "hold", maxCheckTime
	options := bounds.query()
	options.Set("cost", digits(cost))
	options.Set("report", "false")
	options.Set(kind, r.key)
	r.limit = options.Encode()
	return r
}

// MiddlewareOptions are the options of [Client.Middleware]. Only Name is required.
type MiddlewareOptions struct {
	// Name returns the counter's name. Names appear in logs, so use a customer's ID rather than an API key.
	Name func(*http.Request) string
	// Cost returns the amount to charge, by default 1. 0 is free, but is rejected if nothing remains.
	Cost func(*http.Request) int64
	// Bounds are the limits or the rate, for counters without a policy.
	Bounds Bounds
	// ChargeOnSuccess holds the cost, and charges it as soon as the handler sends a billable status. Otherwise the cost is
	// charged up front, which takes one write instead of two, but stays if the handler fails. A handler that writes
	// nothing has the status 200, even if its caller has hung up, so write an error status if it abandons its work.
	ChargeOnSuccess bool
	// Billable decides which responses ChargeOnSuccess charges. By default, those are 2xx, 304 and 101, which also stands
	// for a hijacked connection. A panic counts as 500, and a response that an outer timeout replaces as 504. It is called
	// once per request, possibly after the handler has returned.
	Billable func(status int, r *http.Request) bool
	// FailOpen admits requests during an outage, without billing them. Otherwise they get a 503. Nothing else fails
	// open: an invalid token, a TLS failure or a name without a policy gets a 500.
	FailOpen bool
	// OnError gets the error for each request that couldn't be checked. By default, it logs it with the log package.
	OnError func(*http.Request, error)
}

// Middleware charges each request to a counter, adds the RateLimit headers, and responds with 429 if it doesn't fit.
// Put it inside your authentication and CORS middleware. CORS preflights pass unchecked. It panics if options.Name is nil.
func (c *Client) Middleware(options MiddlewareOptions) func(http.Handler) http.Handler {
	if options.Name == nil {
		panic("quorate: MiddlewareOptions.Name is required")
	}
	if options.Cost == nil {
		options.Cost = func(*http.Request) int64 { return 1 }
	}
	if options.Billable == nil {
		options.Billable = isSuccess
	}
	if options.OnError == nil {
		options.OnError = func(_ *http.Request, err error) { log.Printf("quorate: could not check a request: %v", err) }
	}
	return func(next http.Handler) http.Handler { return &middleware{c, options, next} }
}

// isSuccess leaves out redirects, because a caller follows those, and would pay twice for one answer.
func isSuccess(status int, _ *http.Request) bool {
	return status/100 == 2 || status == http.StatusNotModified || status == http.StatusSwitchingProtocols
}

// isPreflight requires what browsers do, which is to send neither a body nor credentials. A customer could otherwise use
// it to get free service.
func isPreflight(r *http.Request) bool {
	if r.Method != http.MethodOptions || r.ContentLength != 0 || r.Header.Values("Access-Control-Request-Method") == nil {
		return false
	}
	return r.Header.Values("Authorization") == nil && r.Header.Values("Cookie") == nil && r.Header.Values("X-Api-Key") == nil
}

type middleware struct {
	client *Client
	MiddlewareOptions
	next http.Handler
}

func (m *middleware) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isPreflight(r) {
		m.next.ServeHTTP(w, r)
		return
	}
	name, cost := m.Name(r), m.Cost(r)
	if !m.ChargeOnSuccess || cost == 0 {
		header, err := m.client.Enforce(r.Context(), name, cost, &m.Bounds)
		if err != nil {
			m.serveUnadmitted(w, r, err)
			return
		}
		copyHeader(w, header)
		m.next.ServeHTTP(w, r)
		return
	}
	placing := check(name, cost, m.Bounds, "hold")
	job := m.client.newJob(placing.key, defaultTTL, []Charge{{Name: name, Amount: cost}})
	err := job.start(func() (headers, error) { return m.client.place(r.Context(), name, placing, &struct{}{}) })
	if err != nil {
		m.serveUnadmitted(w, r, err)
		return
	}
	copyHeader(w, job.header)
	serveRecorded(m.next, w, r, func(status int) {
		isBillable := false
		// The job must end even if Billable panics. The response doesn't wait for the commit.
		defer func() { job.end(isBillable) }()
		isBillable = m.Billable(status, r)
	})
}

var rejections = map[string]string{
	"quota-exceeded": "the quota is used up",
	"rate-limited":   "too many requests",
	"blocked":        "the account is blocked",
	"no-plan":        "the account has no plan",
	"uncountable":    "this request cannot be counted",
}

// serveUnadmitted never sends the error's own message, which is for the operator.
func (m *middleware) serveUnadmitted(w http.ResponseWriter, r *http.Request, err error) {
	var failure *Error
	errors.As(err, &failure)
	if errors.Is(err, ErrOverLimit) {
		copyHeader(w, failure.Header)
		writeProblem(w, http.StatusTooManyRequests, failure.Code, rejections[failure.Code])
		return
	}
	m.OnError(r, err)
	switch isOutage := errors.Is(err, ErrOutage); {
	case isOutage && m.FailOpen:
		m.next.ServeHTTP(w, r)
	case isOutage || failure.cause != nil || failure.Code == "too-many-calls" || failure.Code == "client-closed":
		w.Header().Set("Retry-After", "1")
		writeProblem(w, http.StatusServiceUnavailable, "limit-unavailable", "the limit cannot be checked right now")
	default:
		writeProblem(w, http.StatusInternalServerError, "internal-error", "the limit cannot be checked")
	}
}

func copyHeader(w http.ResponseWriter, header http.Header) {
	for name, values := range header {
		w.Header()[name] = append(w.Header()[name], values...)
	}
}

func writeProblem(w http.ResponseWriter, status int, code, detail string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	body := map[string]any{"title": http.StatusText(status), "status": status, "code": code, "detail": detail}
	_ = json.NewEncoder(w).Encode(body) // It fails only if the caller has gone.
}
