package quorate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func isBatch(r *http.Request) bool { return r.URL.Path == "/counters/batch" }

// crowd makes the next writes queue, as they do behind requests in flight, until the returned function sends them as one batch.
// It waits for count of them.
func crowd(c *Client) (send func(count int)) {
	b := &c.nodes[0].writes
	b.inFlight = requestsInFlight
	// Only the first item of a queue starts its timer.
	b.queue, b.timer = []*item{{isTaken: true}}, stoppedTimer()
	return func(count int) {
		until(func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return len(b.queue) > count
		})
		b.startRound()
	}
}

func additions(name string, count int) (all []Addition) {
	for i := 0; i < count; i++ {
		all = append(all, Addition{Name: name, Amount: 1})
	}
	return all
}

// inOneBatch returns the errors of the additions.
func inOneBatch(c *Client, all []Addition) (errs []error) {
	go crowd(c)(len(all))
	for _, result := range c.AddMany(background, all) {
		errs = append(errs, result.Err)
	}
	return errs
}

func TestALoneCallTakesItsOwnRouteAndConcurrentOnesShareRequests(t *testing.T) {
	direct, name := connect(t)
	var requests, batches atomic.Int32
	c := through(t, Config{}, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if requests.Add(1); isBatch(r) {
			batches.Add(1)
		}
		return false
	})
	for i := 0; i < 3; i++ {
		must(c.Add(background, name, 1, nil))
	}
	equal(t, "3 0", requests.Load(), batches.Load())
	all := append(additions(name, 2), Addition{Name: name, Amount: 9, Bounds: Bounds{Max: Int64(5)}, Key: `"a\ `})
	errs := inOneBatch(c, all)
	equal(t, "4 1 <nil> <nil>", requests.Load(), batches.Load(), errs[0], errs[1])
	is(t, errs[2], ErrOverLimit)
	// The key is the same one without a batch.
	_, err := direct.Add(background, name, 8, &AddOptions{Key: all[2].Key})
	is(t, err, ErrMismatch)
}

func TestACallerCancelsOnlyItsOwnPartOfABatch(t *testing.T) {
	direct, name := connect(t)
	queued, cancelQueued := context.WithCancel(background)
	sent, cancelSent := context.WithCancel(background)
	errs := []chan error{make(chan error, 1), make(chan error, 1), make(chan error, 1)}
	c := through(t, Config{}, func(http.ResponseWriter, *http.Request, http.Handler) bool {
		cancelSent()
		is(t, <-errs[1], ErrUnknown)
		return false
	})
	send := crowd(c)
	for i, ctx := range []context.Context{queued, sent, background} {
		go func(i int, ctx context.Context) {
			_, err := c.Add(ctx, name, 1<<i, nil)
			errs[i] <- err
		}(i, ctx)
	}
	until(func() bool { return queueLength(c) == 4 })
	cancelQueued()
	err := <-errs[0]
	is(t, err, ErrNotCounted)
	is(t, err, context.Canceled)
	send(3)
	is(t, <-errs[2], nil)
	until(func() bool { return state(direct, name) == "6+0" })
}

func queueLength(c *Client) int {
	b := &c.nodes[0].writes
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}

func TestTheMissingLinesOfABatchAreRetriedWithTheirKeys(t *testing.T) {
	direct, name := connect(t)
	var isCut atomic.Bool
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, node http.Handler) bool {
		if isCut.Swap(true) {
			return false
		}
		whole := httptest.NewRecorder()
		node.ServeHTTP(whole, r)
		w.Header().Set("Content-Type", "application/x-ndjson")
		_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
		return true
	})
	equal(t, "[<nil> <nil> <nil> <nil> <nil>] 5+0", inOneBatch(c, additions(name, 5)), state(direct, name))
}

func TestCallsGoAloneIfAProxyTurnsBatchesAwayAndStayInDoubt(t *testing.T) {
	direct, name := connect(t)
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		body := must(io.ReadAll(r.Body))
		r.Body = io.NopCloser(bytes.NewReader(body))
		return (isBatch(r) && respond(w, http.StatusNotFound, "")) ||
			(string(body) == "7" && respond(w, http.StatusUnauthorized, "token-needed"))
	})
	errs := inOneBatch(c, append(additions(name, 1), Addition{Name: name, Amount: 7}))
	equal(t, "<nil> true 1+0", errs[0], errors.Is(errs[1], ErrUnknown), state(direct, name))
}

func TestSlowRequestsDoNotHoldUpOtherCalls(t *testing.T) {
	_, name := connect(t)
	var arrived, ended sync.WaitGroup
	release := make(chan struct{})
	c := through(t, Config{}, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if strings.HasSuffix(r.URL.Path, "slow") {
			arrived.Done()
			<-release
		}
		return false
	})
	for i := 0; i < requestsInFlight; i++ {
		arrived.Add(1)
		ended.Add(1)
		go func() {
			defer ended.Done()
			must(c.Add(background, name+"slow", 1, nil))
		}()
	}
	arrived.Wait()
	must(c.Add(background, name, 1, nil))
	close(release)
	ended.Wait()
}

func TestBusyWritesMoveToTheLeaderAndLeaveItIfItFails(t *testing.T) {
	c := must(New(Config{Nodes: []string{deadNode, deadNode, deadNode}}))
	c.current.Store(0)
	c.servedWrites(c.nodes[0], false)
	c.servedWrites(c.nodes[1], false)
	equal(t, "2 0", c.first(true).index, c.first(false).index)
	c.servedWrites(c.nodes[2], true)
	c.leave(c.nodes[2])
	c.servedWrites(c.nodes[0], false)
	equal(t, "0", c.first(true).index)
}

func TestALoneCallerLearnsWhetherItsNodeIsTheLeader(t *testing.T) {
	c, name := connect(t)
	c.current.Store(0)
	c.nodes[0].writes.attempts = leaderCheck - 1
	equal(t, "1", must(c.Add(background, name, 1, nil)).Value)
	equal(t, "true", c.leader.Load() != nil)
}

func TestKeysThatAreNotUTF8StayApart(t *testing.T) {
	equal(t, "false", addRequest("a", 1, Bounds{}).withKey("\xff").isBatchable)
}

func TestManyCountersAreAddedToAndReadInOneCall(t *testing.T) {
	c, prefix := connect(t)
	var all []Addition
	var names []string
	for i := 0; i < 1_500; i++ {
		names = append(names, fmt.Sprintf("%s%04d", prefix, i))
		all = append(all, Addition{Name: names[i], Amount: int64(i + 1)})
	}
	for i, result := range c.AddMany(background, all) {
		equal(t, fmt.Sprint(i+1, " <nil>"), result.Value, result.Err)
	}
	for i, result := range c.GetMany(background, names) {
		equal(t, fmt.Sprint(i+1, " <nil>"), result.Value, result.Err)
	}
	until(func() bool { return must(c.Sum(background, prefix)) == Total{"1125750", 1_500} })
	var listed []string
	is(t, c.List(background, &ListOptions{Prefix: prefix, After: names[9]}, func(counter Counter) error {
		listed = append(listed, counter.Name)
		return nil
	}), nil)
	equal(t, fmt.Sprint(names[10:]), listed)
}

func TestALongListWaitsOutAnOutageOnlyOnce(t *testing.T) {
	c := must(New(Config{Nodes: []string{deadNode}, Timeout: patience / 120}))
	// One timeout for each round of calls would take far longer than the tests may.
	for _, result := range c.AddMany(background, additions("a", 200_000)) {
		if !errors.Is(result.Err, ErrOutage) {
			t.Fatal(result.Err)
		}
	}
}
