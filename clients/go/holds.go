package quorate

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"
)

const defaultTTL = time.Minute

// HoldOptions are the options of [Client.Hold].
type HoldOptions struct {
	Bounds Bounds
	// ID identifies the hold at its counter. An ID is admitted only once, and is random by default.
	ID string
	// TTL is how long the amount stays reserved, from a second to 24 hours. The default is a minute.
	TTL time.Duration
}

// A Hold is a reservation and its counter, as of one response. Name and ID are enough for any process to finish it.
type Hold struct {
	Name, ID string
	// Status is "held", "expired", "committed", "voided" or "rejected".
	Status string
	// Amount is what was committed, or else what was requested.
	Amount Amount
	// ExpiresAt is by the cluster's clock. It is zero if the hold was never placed.
	ExpiresAt time.Time
	// Value is the counter's. It doesn't include Held, which is the sum of the counter's live holds.
	Value, Held Amount
	// Replayed says that an earlier attempt had made the change. That can be an attempt of this same call.
	Replayed bool
}

// Hold reserves an amount until any process commits or voids it, or until it expires. If the amount doesn't fit, it
// returns [ErrOverLimit]. To bill work that runs in this process, use [Client.WithHold] instead.
//
// If the hold is rejected while an earlier attempt of this client may still arrive, the client first voids the ID, and
// returns [ErrUnknown] if it can't.
func (c *Client) Hold(ctx context.Context, name string, amount int64, options *HoldOptions) (Hold, error) {
	o := orZero(options)
	var hold Hold
	err := c.withID(ctx, o.ID, func(id string, deadline time.Time) error {
		r := placement(name, id, amount, o.Bounds, o.TTL)
		r.mayRepeat, r.deadline = o.ID != "", deadline
		r.inheritsDoubt, r.resource = true, resourceOf("hold", name, id)
		_, err := c.place(ctx, name, r, &hold)
		return err
	})
	if err != nil {
		return Hold{}, err
	}
	return hold, nil
}

// CommitOptions are the options of [Client.Commit].
type CommitOptions struct {
	// Force counts the amount even if it exceeds both the hold and the limits, or the hold has expired. Use it for work
	// that is already done. Without it, such a commit returns [ErrOverLimit] and counts nothing.
	Force bool
}

// Commit counts an amount and releases the hold. It is safe to repeat.
func (c *Client) Commit(ctx context.Context, name, id string, amount int64, options *CommitOptions) (Hold, error) {
	return fetch[Hold](ctx, c, commitRequest(name, id, amount, orZero(options).Force))
}

// Void releases a hold without counting it. It is safe to repeat, and returns [ErrHoldEnded] after a commit.
func (c *Client) Void(ctx context.Context, name, id string) (Hold, error) {
	return fetch[Hold](ctx, c, holdRequest(http.MethodDelete, nil, name, id))
}

// Extend moves a hold's expiry to ttl from now, if that is later. It returns [ErrHoldEnded] if the hold isn't live.
func (c *Client) Extend(ctx context.Context, name, id string, ttl time.Duration) (Hold, error) {
	return fetch[Hold](ctx, c, extendRequest(name, id, ttl))
}

// place sends the request for a new hold. Its rejection isn't stored, so only a void keeps a delayed attempt from placing
// the hold after all.
func (c *Client) place(ctx context.Context, name string, r request, result any) (headers, error) {
	// If this call placed the hold, an earlier call's delayed void would take it away.
	if r.inheritsDoubt && c.doubts.has(resourceOf("void", name, r.key)) {
		const detail = "the hold was rejected in an earlier call, so use a new ID"
		ended := &Error{Code: "hold-ended", Detail: detail, Key: r.key, outcome: ErrHoldEnded}
		hold, err := c.withdraw(ctx, name, r)
		if err != nil {
			return nil, err
		}
		ended.HoldStatus = hold.Status
		return nil, ended
	}
	header, err := c.send(ctx, r, result)
	var unknown *Error
	if !errors.As(err, &unknown) || unknown.rejection == nil {
		return header, err
	}
	switch _, err := c.withdraw(ctx, name, r); {
	case err == nil:
		return nil, unknown.rejection
	case errors.Is(err, ErrHoldEnded):
		return nil, err
	default:
		return nil, unknown
	}
}

// withdraw voids the hold that an attempt of placing may still place.
func (c *Client) withdraw(ctx context.Context, name string, placing request) (Hold, error) {
	r := holdRequest(http.MethodDelete, nil, name, placing.key)
	r.retention = placing.retention
	hold, err := fetch[Hold](ctx, c, r)
	if placing.inheritsDoubt {
		c.doubts.set(resourceOf("void", name, placing.key), errors.Is(err, ErrUnknown))
	}
	return hold, err
}

func placement(name, id string, amount int64, bounds Bounds, ttl time.Duration) request {
	query := bounds.query()
	setDuration(query, "ttl", ttl)
	r := newRequest(http.MethodPut, query, "counter", name, "holds", id).batchable()
	r.body, r.key, r.forgetsRejection = digits(amount), id, true
	return r
}

// holdRequest returns a request for a hold that may already exist.
func holdRequest(method string, query url.Values, name, id string, action ...string) request {
	r := newRequest(method, query, append([]string{"counter", name, "holds", id}, action...)...).batchable()
	r.key, r.mayRepeat, r.isUrgent = id, true, true
	return r
}

func commitRequest(name, id string, amount int64, force bool) request {
	query := url.Values{}
	if force {
		query.Set("force", "")
	}
	r := holdRequest(http.MethodPost, query, name, id, "commit")
	r.body = digits(amount)
	return r
}

func extendRequest(name, id string, ttl time.Duration) request {
	r := holdRequest(http.MethodPost, url.Values{"ttl": {milliseconds(ttl)}}, name, id, "extend")
	r.forgetsRejection = true
	return r
}
