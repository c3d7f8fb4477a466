package quorate

// This file has the calls for several counters.

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// A Charge is one counter's part in an all-or-nothing call.
type Charge struct {
	Name   string
	Amount int64
	Bounds Bounds
}

// AddAllOptions are the options of [Client.AddAll].
type AddAllOptions struct {
	// Key is an idempotency key, as in [AddOptions].
	Key string
}

// AddAll adds to up to 16 counters, all or nothing, and returns their results in the same order. If one amount doesn't
// fit, it returns [ErrOverLimit], and [Error.Name] says which.
func (c *Client) AddAll(ctx context.Context, charges []Charge, options *AddAllOptions) ([]Added, error) {
	type response struct {
		Counters []Added
		Replayed bool
	}
	all, err := write[response](ctx, c, allRequest(charges, url.Values{}), orZero(options).Key)
	for i := range all.Counters {
		all.Counters[i].Replayed = all.Replayed
	}
	return all.Counters, err
}

// HoldAllOptions are the options of [Client.HoldAll]. They are as in [HoldOptions].
type HoldAllOptions struct {
	ID  string
	TTL time.Duration
}

// HoldAll places a hold with the same ID on up to 16 counters, all or nothing. Commit, extend or void each on its own.
func (c *Client) HoldAll(ctx context.Context, charges []Charge, options *HoldAllOptions) ([]Hold, error) {
	o := orZero(options)
	var all struct {
		Counters []Hold
		Replayed bool
	}
	err := c.withID(ctx, o.ID, func(id string, deadline time.Time) error {
		r := placementOfAll(charges, id, o.TTL)
		r.mayRepeat, r.deadline = o.ID != "", deadline
		_, err := c.send(ctx, r, &all)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i := range all.Counters {
		all.Counters[i].Replayed = all.Replayed
	}
	return all.Counters, nil
}

func placementOfAll(charges []Charge, id string, ttl time.Duration) request {
	query := url.Values{"hold": {id}}
	setDuration(query, "ttl", ttl)
	r := allRequest(charges, query)
	if r.key = id; !isSegment(id) {
		r.invalid = errBadSegment
	}
	return r
}

func allRequest(charges []Charge, query url.Values) request {
	query.Set("all", "")
	r := newRequest(http.MethodPost, query, "counters").batchable()
	r.isAllOrNothing = true
	if len(charges) == 0 {
		r.invalid = errors.New("an all-or-nothing call needs at least one counter")
	}
	counters := make([]map[string]any, len(charges))
	for i, charge := range charges {
		// A hold on a name that has no URL could never be committed.
		if !isSegment(charge.Name) {
			r.invalid = errBadSegment
		}
		counters[i] = map[string]any{"name": charge.Name, "amount": digits(charge.Amount)}
		for field, values := range charge.Bounds.query() {
			if counters[i][field] = values[0]; field == "limit" {
				counters[i][field] = values
			}
		}
	}
	body, _ := json.Marshal(map[string]any{"counters": counters}) // Strings can't fail.
	r.body = string(body)
	return r
}

// An Addition is one counter's part in [Client.AddMany]. Bounds and Key are as in [AddOptions].
type Addition struct {
	Name   string
	Amount int64
	Bounds Bounds
	Key    string
}

// An AddResult is what [Client.Add] would have returned.
type AddResult struct {
	Added
	Err error
}

// AddMany adds to any number of counters, each independently, and returns their results in the same order. Check each
// Err, because any of them can fail while the others count.
func (c *Client) AddMany(ctx context.Context, additions []Addition) []AddResult {
	results := make([]AddResult, len(additions))
	c.each(len(additions), func(i int, deadline time.Time) error {
		one := additions[i]
		r := addRequest(one.Name, one.Amount, one.Bounds)
		r.deadline = deadline
		results[i].Added, results[i].Err = write[Added](ctx, c, r, one.Key)
		return results[i].Err
	})
	return results
}

// A GetResult is what [Client.Available] would have returned.
type GetResult struct {
	Stock
	Err error
}

// GetMany reads any number of counters, and returns their results in the same order. Each includes every write that
// succeeded before the call, but together they aren't a snapshot.
func (c *Client) GetMany(ctx context.Context, names []string) []GetResult {
	results := make([]GetResult, len(names))
	c.each(len(names), func(i int, deadline time.Time) error {
		r := readRequest(names[i], "consistent_value")
		r.deadline = deadline
		results[i].Stock, results[i].Err = fetch[Stock](ctx, c, r)
		return results[i].Err
	})
	return results
}

// each makes count calls concurrently, so that they share batches. Their timeout counts from the latest response to any of
// them, so that a long list has the time that it needs, but doesn't wait out an outage once per call.
func (c *Client) each(count int, call func(i int, deadline time.Time) error) {
	var next, respondedAfter atomic.Int64
	var group sync.WaitGroup
	start := time.Now()
	// The other half of the lane is left to other callers.
	for worker := 0; worker < count && worker < concurrency/2; worker++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
				err := call(i, start.Add(time.Duration(respondedAfter.Load())+c.config.Timeout))
				if failure, _ := err.(*Error); failure == nil || failure.Status != 0 {
					respondedAfter.Store(int64(time.Since(start)))
				}
			}
		}()
	}
	group.Wait()
}
