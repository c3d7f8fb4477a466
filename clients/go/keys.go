package quorate

// This file chooses the keys and IDs of writes, and replaces them after contention.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// generatedPrefix starts a key that a client has generated. The deadline for repeating it follows, in Unix seconds.
	generatedPrefix = "quorate-until-"
	// minRetention and maxRetention are the range of a node's --key-retention.
	minRetention, maxRetention = 2 * time.Minute, 24 * time.Hour
	// keyMargin is how long a generated key outlives its deadline, to allow for a delayed attempt or another host's clock.
	keyMargin = 30 * time.Second
)

// write sends r with the caller's idempotency key, or with generated ones if that is empty.
func write[T any](ctx context.Context, c *Client, r request, key string) (result T, err error) {
	if key != "" {
		return fetch[T](ctx, c, r.withKey(key))
	}
	if r.deadline.IsZero() {
		r.deadline = time.Now().Add(c.config.Timeout)
	}
	err = c.pastContention(ctx, r.deadline, func() error {
		for {
			retention := time.Duration(c.keyRetention.Load())
			result, err = fetch[T](ctx, c, r.withGeneratedKey(retention))
			failure, _ := err.(*Error)
			if failure == nil || failure.maxRetention < minRetention || failure.maxRetention >= retention {
				return err
			}
			// The node's --key-retention is shorter.
			c.keyRetention.Store(int64(failure.maxRetention))
			if !errors.Is(err, ErrNotCounted) {
				return err
			}
		}
	})
	return result, err
}

// withID calls place with the caller's ID for a hold, or with generated ones if that is empty.
func (c *Client) withID(ctx context.Context, id string, place func(id string, deadline time.Time) error) error {
	deadline := time.Now().Add(c.config.Timeout)
	if id != "" {
		return place(id, deadline)
	}
	return c.pastContention(ctx, deadline, func() error { return place(newID(), deadline) })
}

// pastContention calls try, which must use a new key each time, until it ends in anything but contention or time is up.
func (c *Client) pastContention(ctx context.Context, deadline time.Time, try func() error) error {
	for backoff := firstBackoff; ; backoff = lowered(2*backoff, maxBackoff) {
		start := time.Now()
		err := try()
		if !errors.Is(err, ErrContention) {
			return err
		}
		if end, ok := ctx.Deadline(); ok && end.Before(deadline) {
			deadline = end
		}
		// An attempt that the deadline cuts off would turn a certain outcome into an unknown one.
		pause, needed := scaled(backoff, randomFraction()), 2*time.Since(start)+slowAttempt
		if time.Until(deadline) < pause+needed || !sleep(ctx, pause) {
			return err
		}
	}
}

// retentionFor leaves the caller time to repeat a call that has used up its timeout.
func retentionFor(timeout time.Duration) time.Duration {
	if timeout+time.Minute < minRetention {
		return minRetention
	}
	return lowered(timeout+time.Minute, maxRetention)
}

// withGeneratedKey asks for a short retention, because each key is a record on every node. The key has its own deadline in
// it, so that no client sends it after the cluster may have forgotten it.
func (r request) withGeneratedKey(retention time.Duration) request {
	r.repeatBy = time.Unix(time.Now().Add(retention-keyMargin).Unix(), 0)
	r.key = generatedPrefix + digits(r.repeatBy.Unix()) + "-" + newID()
	r.idempotencyKey, r.retention = r.key, milliseconds(retention)
	return r
}

func (r request) withKey(key string) request {
	r.key, r.idempotencyKey, r.mayRepeat = key, key, true
	hasControl := strings.IndexFunc(key, func(c rune) bool { return c < ' ' || c == 0x7f }) >= 0
	if hasControl || (!isASCII(key) && strings.Trim(key, " ") != key) {
		r.invalid = fmt.Errorf("a key can't contain control characters, or be padded non-ASCII text; got %q", key)
	}
	// A batch is JSON, which would replace those bytes, and so turn different keys into the same one.
	r.isBatchable = r.isBatchable && utf8.ValidString(key)
	if strings.HasPrefix(key, generatedPrefix) {
		until, _, _ := strings.Cut(key[len(generatedPrefix):], "-")
		if seconds, err := strconv.ParseInt(until, 10, 64); err == nil {
			r.repeatBy = time.Unix(seconds, 0)
		}
	}
	return r
}

var quoting = strings.NewReplacer(`"`, `\"`, `\`, `\\`)

// keyField encodes a key as the other clients do, so that services in different languages can share it. Without the quotes,
// HTTP would strip the spaces around the key, and the node would strip its own quotes.
func keyField(key string) string {
	if isASCII(key) {
		return `"` + quoting.Replace(key) + `"`
	}
	return key
}

func isASCII(text string) bool {
	return strings.IndexFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }) < 0
}
