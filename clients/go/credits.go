package quorate

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// GrantOptions are the options of [Client.GrantCredits].
type GrantOptions struct {
	// Expires is a [Time], or [PeriodEnd]. By default, the credits never expire.
	Expires string
	// Note appears in the customer's activity.
	Note string
}

// RevokeOptions are the options of [Client.RevokeCredits].
type RevokeOptions struct {
	// Amount is the total to take back from the grant, including earlier revocations. If it is nil, that is all of it.
	Amount *int64
	// Note appears in the customer's activity.
	Note string
}

// A GrantChange is the result of granting or revoking credits.
type GrantChange struct {
	ID string
	// Amount is that of the grant, and Revoked how much of it was taken back. Revoked is empty without a revocation.
	Amount, Revoked Amount
	// Expires is zero if the credits never expire.
	Expires time.Time
	// Left is all of the customer's unexpired credits.
	Left Amount
	// Warning is set if the customer's allowance is unlimited, so that the credits won't be spent.
	Warning string
	// Replayed says that an earlier attempt had made the change. That can be an attempt of this same call.
	Replayed bool
}

// A Grant shows where its credits went: Amount is the sum of Used, Expired, Revoked and Left.
type Grant struct {
	ID                                   string
	Amount, Used, Expired, Revoked, Left Amount
	// Expires is zero if the credits never expire.
	Expires time.Time
}

// Credits are those of one customer.
type Credits struct {
	// Left is all that haven't expired, including those that live holds may use.
	Left   Amount
	Grants []Grant
}

// GrantCredits grants credits once per ID, such as a payment's. It is safe to repeat. If the ID belongs to a grant of
// another amount, it returns [ErrMismatch]. If it is rejected while an earlier attempt of this client may still arrive,
// it returns [ErrUnknown].
func (c *Client) GrantCredits(
	ctx context.Context, name, id string, amount int64, options *GrantOptions,
) (GrantChange, error) {
	o, query := orZero(options), url.Values{}
	setText(query, "expires", o.Expires)
	setText(query, "note", o.Note)
	r := newRequest(http.MethodPut, query, "counter", name, "credits", id)
	r.body, r.key, r.mayRepeat, r.forgetsRejection = digits(amount), id, true, true
	r.inheritsDoubt, r.resource = true, resourceOf("grant", name, id)
	return fetch[GrantChange](ctx, c, r)
}

// RevokeCredits takes back what is left of a grant. It is safe to repeat, and may arrive before the grant.
func (c *Client) RevokeCredits(ctx context.Context, name, id string, options *RevokeOptions) (GrantChange, error) {
	o, query := orZero(options), url.Values{}
	if o.Amount != nil {
		query.Set("amount", digits(*o.Amount))
	}
	setText(query, "note", o.Note)
	r := newRequest(http.MethodDelete, query, "counter", name, "credits", id)
	r.key, r.mayRepeat = id, true
	return fetch[GrantChange](ctx, c, r)
}

// Credits returns the credits that a customer has left, and all grants.
func (c *Client) Credits(ctx context.Context, name string) (Credits, error) {
	var all Credits
	err := readPages(ctx, c, url.Values{}, []string{"counter", name, "credits"}, func(page struct {
		cursor
		Credits
	}) error {
		all.Left, all.Grants = page.Left, append(all.Grants, page.Grants...)
		return nil
	})
	if err != nil {
		return Credits{}, err
	}
	return all, nil
}
