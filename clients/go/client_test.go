package quorate

// These test what is specific to this client. spec/client/go.system.test.ts runs them against three nodes with
// examples/policies.yaml. The rules that all clients share are tested in spec/client/scenarios.

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	patience = time.Minute
	deadNode = "http://127.0.0.1:1"
)

var background = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, want string, got ...any) {
	t.Helper()
	if text := strings.TrimSpace(fmt.Sprintln(got...)); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}

// connect returns a client for the cluster, and the name of a new counter.
func connect(t *testing.T) (*Client, string) {
	if os.Getenv("QUORATE_NODES") == "" {
		t.Skip("needs a cluster in QUORATE_NODES")
	}
	config := must(ConfigFromEnv())
	config.Timeout, config.AttemptTimeout = patience, patience
	return must(New(config)), newID() + " ü/?#%+"
}

// through returns a client whose only node is a proxy. If rule returns false, the request is forwarded.
func through(t *testing.T, config Config, rule func(w http.ResponseWriter, r *http.Request, node http.Handler) bool) *Client {
	node := httputil.NewSingleHostReverseProxy(must(url.Parse(must(ConfigFromEnv()).Nodes[0])))
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !rule(w, r, node) {
			node.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	config.Nodes, config.Timeout, config.AttemptTimeout = []string{proxy.URL}, patience, patience
	return must(New(config))
}

func respond(w http.ResponseWriter, status int, code string) bool {
	w.Header().Set("Quorate-Error", code)
	w.WriteHeader(status)
	return true
}

// state returns the counter's value, and what is held.
func state(c *Client, name string) string {
	quota := must(c.Quota(background, name, &Bounds{Max: Int64(math.MaxInt64)}))
	return fmt.Sprintf("%s+%s", quota.Value, quota.Held)
}

func TestATotalBeyond64BitsIsExact(t *testing.T) {
	c, name := connect(t)
	must(c.Add(background, name, math.MaxInt64, nil))
	value := must(c.Add(background, name, math.MaxInt64, nil)).Value
	equal(t, "18446744073709551614", value.BigInt())
	_, err := value.Int64()
	is(t, err, strconv.ErrRange)
	equal(t, string(value), must(c.ConsistentValue(background, name)))
}

func TestAnAddReportsItsLimits(t *testing.T) {
	c, name := connect(t)
	bounds := Bounds{Limits: []string{"10/1h", "99/month"}, Zone: "Europe/Berlin", Anchor: "15", Expire: time.Hour}
	added := must(c.Add(background, name, 4, &AddOptions{Bounds: bounds}))
	equal(t, "6 {1h 10 4 0 6 1h0m0s}", added.Remaining, added.Limits[0])
}

func TestAHoldIsCommittedBeyondItsBoundsOnlyWithForce(t *testing.T) {
	c, name := connect(t)
	hold := must(c.Hold(background, name, 5, &HoldOptions{Bounds: Bounds{Max: Int64(6)}}))
	equal(t, "true", must(c.Extend(background, name, hold.ID, time.Hour)).ExpiresAt.After(hold.ExpiresAt))
	_, err := c.Commit(background, name, hold.ID, 7, nil)
	is(t, err, ErrOverLimit)
	is(t, err, ErrNotCounted)
	equal(t, "7", must(c.Commit(background, name, hold.ID, 7, &CommitOptions{Force: true})).Value)
	_, err = c.Void(background, name, hold.ID)
	is(t, err, ErrHoldEnded)
}

func TestPlansAndCredits(t *testing.T) {
	c, name := connect(t)
	name, far, isBlocked := "api:"+name, time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC), false
	terms := Terms{Plan: "prepaid", Warn: []int{80}, LowBalance: 3, Overage: "0", Blocked: &isBlocked}
	must(c.SetPlan(background, name, Subscription{Terms: terms, Until: Time(far), Then: &Terms{}, Revision: 2}, nil))
	_, err := c.SetPlan(background, name, Subscription{Terms: Terms{Plan: "pro"}, Revision: 1}, nil)
	is(t, err, ErrNotCounted)
	equal(t, "prepaid", must(c.Plan(background, name)).Plan)

	equal(t, "true", must(c.GrantCredits(background, name, "pi/1", 50, &GrantOptions{Expires: Time(far)})).Expires.Equal(far))
	_, err = c.GrantCredits(background, name, "pi/1", 51, nil)
	is(t, err, ErrMismatch)
	must(c.Add(background, name, 20, nil))
	equal(t, "25", must(c.RevokeCredits(background, name, "pi/1", &RevokeOptions{Amount: Int64(5)})).Left)
	credits := must(c.Credits(background, name))
	equal(t, "25 20 5", credits.Left, credits.Grants[0].Used, credits.Grants[0].Revoked)
	equal(t, "free", must(c.ClearPlan(background, name, nil)).Plan)
}

func TestACanceledAddIsUnknownOnlyIfItWasSent(t *testing.T) {
	direct, name := connect(t)
	ctx, cancel := context.WithCancel(background)
	c := through(t, Config{}, func(_ http.ResponseWriter, r *http.Request, node http.Handler) bool {
		node.ServeHTTP(httptest.NewRecorder(), r)
		cancel()
		<-r.Context().Done()
		return true
	})
	_, err := c.Add(ctx, name, 1, nil)
	is(t, err, ErrUnknown)
	is(t, err, context.Canceled)
	equal(t, "false", errors.Is(err, ErrOutage))
	equal(t, "true", must(direct.Add(background, name, 1, &AddOptions{Key: err.(*Error).Key})).Replayed)
	_, err = c.Add(ctx, name, 1, nil)
	is(t, err, ErrNotCounted)
}

func TestARequestThatNetHTTPResendsIsInDoubt(t *testing.T) {
	direct, name := connect(t)
	var requests atomic.Int32
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, node http.Handler) bool {
		switch requests.Add(1) {
		case 1:
			return false
		case 2:
			node.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			return respond(w, http.StatusUnauthorized, "token-needed")
		}
	})
	must(c.Value(background, name))
	_, err := c.Add(background, name, 1, nil)
	is(t, err, ErrUnknown)
	equal(t, "1+0", state(direct, name))
}

func TestARetryWaitsForAnOverloadedNode(t *testing.T) {
	_, name := connect(t)
	var requests atomic.Int32
	c := through(t, Config{}, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) bool {
		w.Header().Set("Quorate-Overloaded", "true")
		w.Header().Set("Retry-After", "1")
		return requests.Add(1) == 1 && respond(w, http.StatusServiceUnavailable, "unavailable")
	})
	start := time.Now()
	must(c.Add(background, name, 1, nil))
	equal(t, "true", time.Since(start) >= time.Second)
}

func TestInvalidArgumentsAreNotSent(t *testing.T) {
	c := must(New(Config{Nodes: []string{deadNode}}))
	_, badKey := c.Add(background, "a", 1, &AddOptions{Key: "a\n"})
	_, badID := c.Void(background, "a", "..")
	_, noCustomer := c.Enforce(background, "api:", 1, nil)
	for _, err := range []error{badKey, badID, noCustomer} {
		equal(t, "invalid-argument true", err.(*Error).Code, errors.Is(err, ErrNotCounted))
	}
	for _, config := range []Config{{}, {Nodes: []string{"127.0.0.1:7777"}}, {Nodes: []string{deadNode}, Token: "hunter2\nb"}} {
		if _, err := New(config); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v for %v", err, config.Nodes)
		}
	}
}

func TestAJobIsBilledAfterACancellationOrAPanic(t *testing.T) {
	c, name := connect(t)
	ctx, cancel := context.WithCancel(background)
	is(t, c.WithHold(ctx, name, 10, nil, func(ctx context.Context, job *Job) error {
		_ = job.Report(4)
		cancel()
		return ctx.Err()
	}), context.Canceled)
	c.update(func() { equal(t, "0", c.settling) }) // The process may exit now.
	func() {
		defer func() { equal(t, "bug", recover()) }()
		_ = c.WithHold(background, name, 1000, nil, func(_ context.Context, job *Job) error {
			_ = job.Report(30)
			panic("bug")
		})
	}()
	// An invalid report shows that work was done.
	_ = c.WithHold(background, name, 200, nil, func(_ context.Context, job *Job) error { return job.Report(-1) })
	is(t, c.Close(background), nil)
	equal(t, "234+0", state(c, name))
	is(t, c.WithHold(background, name, 1, nil, nil), ErrNotCounted)
}

func TestConcurrentJobsAreBilledExactly(t *testing.T) {
	c, name := connect(t)
	var done atomic.Int32
	var group sync.WaitGroup
	for i := 0; i < 2*concurrency; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			_ = c.WithHold(background, name, 1, &JobOptions{Bounds: Bounds{Max: Int64(300)}}, func(context.Context, *Job) error {
				done.Add(1)
				return nil
			})
		}()
	}
	group.Wait()
	is(t, c.Close(background), nil)
	equal(t, "300 300+0", done.Load(), state(c, name))
}

func TestCloseReportsTheCommitsThatItGivesUp(t *testing.T) {
	direct, name := connect(t)
	var failed []FailedCommit
	ctx, cancel := context.WithCancel(background)
	config := Config{OnCommitFailed: func(commit FailedCommit, _ error) { failed = append(failed, commit) }}
	c := through(t, config, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if !strings.HasSuffix(r.URL.Path, "/commit") {
			return false
		}
		cancel()
		return respond(w, http.StatusServiceUnavailable, "unavailable")
	})
	is(t, c.WithHold(background, name, 10, nil, func(_ context.Context, job *Job) error {
		c.config.Timeout = 100 * time.Millisecond
		return job.Report(7)
	}), nil)
	<-ctx.Done()

	c.update(func() { c.jobs += maxJobs - 1 })
	is(t, c.WithHold(background, name, 1, nil, nil), ErrNotCounted)
	c.update(func() { c.jobs -= maxJobs - 1 })

	is(t, c.Close(ctx), context.Canceled)
	must(direct.Commit(background, failed[0].Name, failed[0].ID, failed[0].Amount, &CommitOptions{Force: true}))
	equal(t, "1 7+0", len(failed), state(direct, name))
}

func TestCloseDeliversCommitsEvenIfItsContextHasEnded(t *testing.T) {
	direct, name := connect(t)
	var commits atomic.Int32
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		return strings.HasSuffix(r.URL.Path, "/commit") && commits.Add(1) < 3 &&
			respond(w, http.StatusServiceUnavailable, "unavailable")
	})
	options := named(name, "9/1d")
	options.ChargeOnSuccess = true
	equal(t, "[200]", statuses(t, c, options, "/200"))
	ctx, cancel := context.WithCancel(background)
	cancel()
	is(t, c.Close(ctx), nil)
	equal(t, "1+0", state(direct, name))
}

func TestAFailingCommitIsReportedWhileItCanBeRepeatedAndIsStillRetried(t *testing.T) {
	direct, name := connect(t)
	var failed []FailedCommit
	var isReported atomic.Bool
	config := Config{OnCommitFailed: func(commit FailedCommit, _ error) {
		failed = append(failed, commit)
		isReported.Store(true)
	}}
	c := through(t, config, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		return strings.HasSuffix(r.URL.Path, "/commit") && !isReported.Load() &&
			respond(w, http.StatusUnauthorized, "token-needed")
	})
	is(t, c.WithHold(background, name, 10, nil, func(_ context.Context, job *Job) error {
		job.holds[0].expiresAt = job.holds[0].expiresAt.Add(-16 * time.Minute)
		return nil
	}), nil)
	equal(t, "1 45m0s 10+0", len(failed), time.Until(failed[0].RepeatBy).Round(5*time.Minute), state(direct, name))
}

// frozen returns the URL of a server that never responds. It calls onRequest for each request.
func frozen(t *testing.T, onRequest func()) string {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		onRequest()
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestCallsLeaveAFrozenNodeEvenIfTheirCallersCancelFirst(t *testing.T) {
	direct, name := connect(t)
	ctx, cancel := context.WithCancel(background)
	var requests atomic.Int32
	node := frozen(t, func() {
		requests.Add(1)
		time.AfterFunc(100*time.Millisecond, cancel)
	})
	c := must(New(Config{Nodes: []string{node, direct.config.Nodes[0]}, Timeout: patience}))
	c.current.Store(0)
	_, err := c.Value(ctx, name)
	is(t, err, context.Canceled)
	equal(t, "false", c.isDown.Load())
	must(c.Value(background, name))
	equal(t, "1", requests.Load())
}

func TestNeitherACallersDeadlineNorATLSFailureIsAnOutage(t *testing.T) {
	direct, name := connect(t)
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	// The first handshake would load the system's certificates, which can outlast its timeout under the race detector.
	must(x509.SystemCertPool())
	const short, enough = 50 * time.Millisecond, time.Second
	silent := frozen(t, func() {})
	for _, one := range []struct {
		nodes             []string
		timeout, deadline time.Duration
		isOutage          bool
	}{
		{[]string{silent}, short, patience, true},
		{[]string{silent}, patience, short, false},
		{[]string{deadNode, silent}, patience, short, false},
		{[]string{deadNode}, patience, enough, true},
		{[]string{untrusted.URL}, enough, patience, false},
		{[]string{strings.Replace(direct.config.Nodes[0], "http", "https", 1)}, enough, patience, false},
	} {
		c := must(New(Config{Nodes: one.nodes, Timeout: one.timeout}))
		c.current.Store(0)
		ctx, cancel := context.WithTimeout(background, one.deadline)
		if _, err := c.Enforce(ctx, name, 1, nil); errors.Is(err, ErrOutage) != one.isOutage {
			t.Errorf("got %v for %v", err, one)
		}
		cancel()
	}
}

// statuses sends requests through the middleware, to a handler that responds with the status in the path.
func statuses(t *testing.T, c *Client, options MiddlewareOptions, paths ...string) (all []int) {
	options.OnError = func(*http.Request, error) {}
	server := httptest.NewUnstartedServer(c.Middleware(options)(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/silent" {
			w.WriteHeader(must(strconv.Atoi(r.URL.Path[1:])))
			w.(http.Flusher).Flush()
		}
	})))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	defer server.Close()
	for _, path := range paths {
		if response, err := server.Client().Post(server.URL+path, "", nil); err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
			all = append(all, response.StatusCode)
			if response.StatusCode == http.StatusTooManyRequests {
				equal(t, "true", response.Header.Get("Retry-After") != "" && response.Header.Get("RateLimit") != "")
			}
		}
	}
	return all
}

func named(name, limit string) MiddlewareOptions {
	options := MiddlewareOptions{Name: func(*http.Request) string { return name }}
	if limit != "" {
		options.Bounds.Limits = []string{limit}
	}
	return options
}

func TestTheMiddlewareChargesUpFront(t *testing.T) {
	c, name := connect(t)
	equal(t, "[200 500 429]", statuses(t, c, named(name, "2/1d"), "/200", "/500", "/200"))
}

func TestTheMiddlewareChargesOnlySuccesses(t *testing.T) {
	c, name := connect(t)
	options := named(name, "9/1d")
	options.ChargeOnSuccess = true
	equal(t, "[404 500 201 200]", statuses(t, c, options, "/404", "/500", "/panics", "/201", "/silent"))
	is(t, c.Close(background), nil)
	equal(t, "2+0", state(c, name))
}

// Otherwise a caller could get work for free by hanging up.
func TestAfterAHangUpTheMiddlewareChargesUnlessTheHandlerFails(t *testing.T) {
	c, name := connect(t)
	options := named(name, "9/1d")
	options.ChargeOnSuccess = true
	for _, fails := range []bool{false, true} {
		ctx, hangUp := context.WithCancel(background)
		c.Middleware(options)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if hangUp(); fails {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil).WithContext(ctx))
	}
	is(t, c.Close(background), nil)
	equal(t, "1+0", state(c, name))
}

func TestOnlyAnOutageFailsOpen(t *testing.T) {
	c, name := connect(t)
	for _, onSuccess := range []bool{false, true} {
		down := must(New(Config{Nodes: []string{deadNode}, Timeout: 300 * time.Millisecond}))
		options := named(name, "")
		options.ChargeOnSuccess = onSuccess
		equal(t, "[503]", statuses(t, down, options, "/200"))
		options.FailOpen = true
		equal(t, "[200]", statuses(t, down, options, "/200"))
		equal(t, "[500]", statuses(t, c, options, "/200")) // The name has no policy.
	}
}
