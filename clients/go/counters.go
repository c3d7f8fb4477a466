package quorate

import (
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"strconv"
	"time"
)

// An Amount is an exact integer in decimal. It is not an int64, because a counter's total can outgrow one. It is empty
// where a response has no such amount.
type Amount string

// Int64 returns the amount, or an error if it is empty or doesn't fit.
func (a Amount) Int64() (int64, error) { return strconv.ParseInt(string(a), 10, 64) }

// BigInt returns the amount, or nil if it is empty.
func (a Amount) BigInt() *big.Int {
	n, _ := new(big.Int).SetString(string(a), 10)
	return n
}

// A Limit is the state of one window, calendar period or token bucket.
type Limit struct {
	// Policy is its name in the RateLimit headers: a window such as "1m", a calendar unit such as "month", or "rate".
	Policy          string
	Max, Used, Held Amount
	// Remaining is what is neither used nor held. It includes credits and overage, so Used can exceed Max.
	Remaining Amount
	// ResetsIn is the time until Used is back at 0. It is 0 if no window is open.
	ResetsIn time.Duration
}

// UnmarshalJSON reads a limit in a node's response.
func (l *Limit) UnmarshalJSON(data []byte) error {
	type fields Limit
	wire := struct {
		*fields
		ResetsInMs *int64
	}{fields: (*fields)(l)}
	if err := json.Unmarshal(data, &wire); err != nil {
		return fmt.Errorf("quorate: reading a limit: %w", err)
	}
	if wire.ResetsInMs != nil {
		l.ResetsIn = time.Duration(*wire.ResetsInMs) * time.Millisecond
	}
	return nil
}

// AddOptions are the options of [Client.Add].
type AddOptions struct {
	Bounds Bounds
	// Key has up to 255 bytes that identify the event, such as an order's ID. For 24 hours, every call with this key
	// gets the first result, even if that was a rejection. By default, only one call's retries share a key.
	Key string
}

// Added is an amount that was counted.
type Added struct {
	// Value is the counter's value right after it.
	Value Amount
	// Remaining is what would still fit. It is empty without a maximum or a limit.
	Remaining Amount
	Limits    []Limit
	// OverLimit says that a policy in soft or shadow mode has let the amount exceed a limit.
	OverLimit bool
	// Replayed says that an earlier attempt had counted it. That can be an attempt of this same call, so don't use it
	// to skip work.
	Replayed bool
}

// Add adds to a counter, if the amount fits the bounds and the counter's plan. Otherwise it returns [ErrOverLimit].
func (c *Client) Add(ctx context.Context, name string, amount int64, options *AddOptions) (Added, error) {
	o := orZero(options)
	r := newRequest(http.MethodPost, o.Bounds.query(), "counter", name).withKey(o.Key)
	r.body = digits(amount)
	return fetch[Added](ctx, c, r)
}

// Value returns one node's copy of a counter, or 0. It is fast and needs no majority, but may be stale.
func (c *Client) Value(ctx context.Context, name string) (Amount, error) {
	return c.value(ctx, name, "value")
}

// ConsistentValue returns a counter's value, or 0. It includes every write that succeeded before the call.
func (c *Client) ConsistentValue(ctx context.Context, name string) (Amount, error) {
	return c.value(ctx, name, "consistent_value")
}

func (c *Client) value(ctx context.Context, name, route string) (Amount, error) {
	result, err := fetch[struct{ Value Amount }](ctx, c, newRequest(http.MethodGet, nil, "counter", name, route))
	return result.Value, err
}

// A Quota is what a counter has left.
type Quota struct {
	// Value doesn't include Held, which is the sum of the live holds.
	Value, Held Amount
	// Remaining is the largest amount that an add could count now, including credits and overage.
	Remaining Amount
	Limits    []Limit
	// Plan is the customer's plan. It is empty without a policy.
	Plan string
}

// Quota returns what an add with the same bounds could count now, without spending anything.
func (c *Client) Quota(ctx context.Context, name string, bounds *Bounds) (Quota, error) {
	return fetch[Quota](ctx, c, newRequest(http.MethodGet, orZero(bounds).query(), "counter", name, "quota"))
}

func fetch[T any](ctx context.Context, c *Client, r request) (T, error) {
	var result, zero T
	if _, err := c.send(ctx, r, &result); err != nil {
		return zero, err
	}
	return result, nil
}
