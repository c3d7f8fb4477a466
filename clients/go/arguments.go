package quorate

import (
	"errors"
	"net/url"
	"strconv"
	"time"
	"unicode/utf8"
)

// Bounds are the conditions of an add or a hold. A counter under a policy gets those of its plan, and needs none.
type Bounds struct {
	// Min and Max are the lowest and the highest value allowed. A negative amount requires Min. See [Int64].
	Min, Max *int64
	// Limits are up to four limits per window or calendar period, such as "100/60s" or "1000/month".
	Limits []string
	// Rate is a token bucket, such as "10/1s". Burst is its size, by default the count of Rate.
	Rate  string
	Burst int64
	// Zone is the IANA time zone of calendar limits, by default UTC. Anchor is the day of the month or of the week, or
	// the time, at which they start.
	Zone, Anchor string
	// Window resets the counter this long after its first write.
	Window time.Duration
	// Expire deletes the counter once it has been idle for this long.
	Expire time.Duration
}

// Int64 returns a pointer to n, for [Bounds.Min] and [Bounds.Max].
func Int64(n int64) *int64 { return &n }

func (b Bounds) query() url.Values {
	query := url.Values{}
	if len(b.Limits) > 0 {
		query["limit"] = b.Limits
	}
	if b.Min != nil {
		query.Set("min", digits(*b.Min))
	}
	if b.Max != nil {
		query.Set("max", digits(*b.Max))
	}
	if b.Burst != 0 {
		query.Set("burst", digits(b.Burst))
	}
	setText(query, "rate", b.Rate)
	setText(query, "zone", b.Zone)
	setText(query, "anchor", b.Anchor)
	setDuration(query, "window", b.Window)
	setDuration(query, "expire", b.Expire)
	return query
}

func setText(query url.Values, name, value string) {
	if value != "" {
		query.Set(name, value)
	}
}

func setDuration(query url.Values, name string, value time.Duration) {
	if value != 0 {
		query.Set(name, milliseconds(value))
	}
}

func milliseconds(duration time.Duration) string { return digits(duration.Milliseconds()) + "ms" }

func digits(amount int64) string { return strconv.FormatInt(amount, 10) }

// orZero returns the options that a nil pointer stands for.
func orZero[T any](options *T) (zero T) {
	if options == nil {
		return zero
	}
	return *options
}

var errBadSegment = errors.New(`a name or an ID must be UTF-8, and cannot be empty, "." or ".."`)

// isSegment is false for what a proxy would normalize away, which would send the request to another route. JSON would
// replace bytes that aren't UTF-8, and so name another counter.
func isSegment(text string) bool {
	return text != "" && text != "." && text != ".." && utf8.ValidString(text)
}

func newRequest(method string, query url.Values, segments ...string) request {
	r := request{method: method}
	for _, segment := range segments {
		if !isSegment(segment) {
			r.invalid = errBadSegment
		}
		r.path += "/" + url.PathEscape(segment)
	}
	if encoded := query.Encode(); encoded != "" {
		r.path += "?" + encoded
	}
	return r
}
