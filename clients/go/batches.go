package quorate

// This file lets concurrent attempts share a request to POST /counters/batch. Each keeps its own key, timeout and reply.

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// While a node has requestsInFlight requests, attempts gather for the next one, but for no longer than maxBatchDelay.
	requestsInFlight = 2
	maxBatchDelay    = 10 * time.Millisecond
	// A node takes up to 256 requests in up to 256 KiB. maxBatchBytes leaves room for the attempt that exceeds it.
	maxBatch      = 256
	maxBatchBytes = 128 << 10
	// An attempt with more than maxBatchedBytes goes alone.
	maxBatchedBytes = 4096
	// One in leaderCheck writes takes the batch route even if it is alone, to learn whether its node is the leader.
	leaderCheck = 100
	// batchPause is how long attempts go alone to a node that has turned a batch away, as a proxy may for its path or size.
	batchPause = 5 * time.Second
)

var errCutOff = errors.New("the response to its batch was cut off")

func (r request) batchable() request {
	r.isBatchable = true
	return r
}

type batcher struct {
	node *node

	mu    sync.Mutex
	queue []*item
	timer *time.Timer
	// inFlight counts the requests of this round. A new round starts when those of the last one have proved slow.
	inFlight, round int
	attempts        int
	pausedUntil     time.Time
}

// An item is an attempt in a batch.
type item struct {
	fields   batchedRequest
	deadline time.Time
	// isTaken says that the item has left the queue, for a batch or because its caller has given up. batcher.mu guards it.
	isTaken bool
	done    chan struct{}
	// reply and isTurnedAway are set before done is closed.
	reply        reply
	isTurnedAway bool
}

type batchedRequest struct {
	Method    string `json:"method"`
	Path      string `json:"path"`
	Body      string `json:"body,omitempty"`
	Key       string `json:"key,omitempty"`
	Retention string `json:"retention,omitempty"`
}

// send makes one attempt. While the node has room, that goes at once, by its own route.
func (b *batcher) send(ctx context.Context, r *request, timeout time.Duration) reply {
	now := time.Now()
	b.mu.Lock()
	if now.Before(b.pausedUntil) {
		b.mu.Unlock()
		return b.node.exchange(ctx, r, timeout)
	}
	b.attempts++
	hasRoom := b.inFlight < requestsInFlight
	if hasRoom && (b != &b.node.writes || b.attempts%leaderCheck != 0) {
		b.inFlight++
		defer b.release(b.round)
		b.mu.Unlock()
		return b.node.exchange(ctx, r, timeout)
	}
	fields := batchedRequest{r.method, r.path, r.body, r.idempotencyKey, r.retention}
	it := &item{fields: fields, deadline: now.Add(timeout), done: make(chan struct{})}
	if b.queue = append(b.queue, it); len(b.queue) == 1 {
		b.timer = time.AfterFunc(maxBatchDelay, b.startRound)
	}
	if hasRoom {
		b.flush()
	}
	b.mu.Unlock()

	got, isTurnedAway := b.await(ctx, it, timeout)
	if !isTurnedAway {
		return got
	}
	alone := b.node.exchange(ctx, r, timeout)
	// Only a node's own rejection proves that nothing in the batch was tried.
	alone.wasResent = alone.wasResent || got.wasResent || got.header.Get("Quorate-Error") == ""
	return alone
}

func (b *batcher) await(ctx context.Context, it *item, timeout time.Duration) (got reply, isTurnedAway bool) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	err := context.DeadlineExceeded
	select {
	case <-it.done:
		return it.reply, it.isTurnedAway
	case <-timer.C:
	case <-ctx.Done():
		err = ctx.Err()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	wasSent := it.isTaken
	it.isTaken = true
	return reply{err: err, wasSent: wasSent, hasTimedOut: true}, false
}

// release gives the room of a request that has ended to the attempts that are waiting.
func (b *batcher) release(round int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if round == b.round {
		b.inFlight--
		b.flush()
	}
}

// startRound stops waiting for the requests in flight, so that a slow counter doesn't hold up the others.
func (b *batcher) startRound() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) > 0 {
		b.round, b.inFlight = b.round+1, 0
		b.flush()
	}
}

// flush sends the whole queue. It needs b.mu.
func (b *batcher) flush() {
	if len(b.queue) == 0 {
		return
	}
	b.timer.Stop()
	for queue := b.queue; len(queue) > 0; {
		var items []*item
		for bytes := 0; len(queue) > 0 && len(items) < maxBatch && bytes < maxBatchBytes; queue = queue[1:] {
			if it := queue[0]; !it.isTaken {
				it.isTaken, items = true, append(items, it)
				bytes += it.fields.maxLength()
			}
		}
		if len(items) > 0 {
			b.inFlight++
			go b.sendBatch(items, b.round)
		}
	}
	b.queue = nil
}

// maxLength allows for the escapes of JSON. A path is percent-encoded already.
func (r *batchedRequest) maxLength() int { return 100 + len(r.Path) + 6*(len(r.Body)+len(r.Key)) }

// sendBatch belongs to no caller, so none of them can cancel the attempts of the others.
func (b *batcher) sendBatch(items []*item, round int) {
	defer b.release(round)
	requests, deadline := make([]*batchedRequest, len(items)), time.Time{}
	for i, it := range items {
		if requests[i] = &it.fields; it.deadline.After(deadline) {
			deadline = it.deadline
		}
	}
	var body strings.Builder
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(map[string]any{"requests": requests}) // Strings can't fail.
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	r := &request{method: http.MethodPost, path: "/counters/batch", body: body.String()}
	got := b.node.roundTrip(ctx, r, "application/json", func(response *http.Response, got *reply) {
		b.read(response, got, items)
	})
	// After a 429, more requests would only make it worse.
	isTurnedAway := got.err == nil && got.status < 500 &&
		got.status != http.StatusRequestTimeout && got.status != http.StatusTooManyRequests
	if isTurnedAway {
		b.mu.Lock()
		b.pausedUntil = time.Now().Add(batchPause)
		b.mu.Unlock()
	}
	got.outcome = "" // The node hasn't seen the keys, so it knows nothing of earlier calls with them.
	for _, it := range items {
		if it != nil {
			it.reply, it.isTurnedAway = got, isTurnedAway
			close(it.done)
		}
	}
}

// read gives each item its line as soon as that arrives, and replaces it with nil. The other items get got.
func (b *batcher) read(response *http.Response, got *reply, items []*item) {
	if got.status != http.StatusOK || !strings.HasPrefix(response.Header.Get("Content-Type"), "application/x-ndjson") {
		readWhole(response, got)
		return
	}
	defer response.Body.Close()
	if b == &b.node.writes {
		b.node.client.servedWrites(b.node, response.Header.Get("Quorate-Leader") != "")
	}
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxResponseBytes)
	for lines.Scan() {
		var line batchLine
		if json.Unmarshal(lines.Bytes(), &line) != nil || line.Index == nil || line.Status == 0 {
			break
		}
		if at := *line.Index; at >= 0 && at < len(items) && items[at] != nil {
			it := items[at]
			it.reply = reply{status: line.Status, outcome: line.Outcome, header: lineHeaders(line.Headers), body: line.Body, wasResent: got.wasResent}
			items[at] = nil
			close(it.done)
		}
	}
	if got.err = lines.Err(); got.err == nil {
		got.err = errCutOff
	}
}

type batchLine struct {
	Index   *int            `json:"index"`
	Status  int             `json:"status"`
	Outcome string          `json:"outcome"`
	Headers json.RawMessage `json:"headers"`
	Body    json.RawMessage `json:"body"`
}

// lineHeaders are parsed on demand, because most successes need none of them.
type lineHeaders json.RawMessage

func (h lineHeaders) Get(name string) string {
	var fields map[string]string
	_ = json.Unmarshal(h, &fields) // A line without headers is taken for a proxy's.
	return fields[name]
}
