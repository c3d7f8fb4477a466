package quorate

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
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
	query := url.Values{"limit": b.Limits}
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

func newRequest(method string, query url.Values, segments ...string) request {
	r := request{method: method, header: http.Header{}}
	for _, segment := range segments {
		// A proxy would normalize these away, and send the request to another route.
		if segment == "" || segment == "." || segment == ".." {
			r.invalid = errors.New(`a name or an ID cannot be empty, "." or ".."`)
		}
		r.path += "/" + url.PathEscape(segment)
	}
	if encoded := query.Encode(); encoded != "" {
		r.path += "?" + encoded
	}
	return r
}

var (
	printableASCII = regexp.MustCompile(`^[ -~]+$`)
	unsendableKey  = regexp.MustCompile(`[\x00-\x1f\x7f]|^ | $`)
)

// withKey adds the caller's idempotency key, or a random one if that is empty. It is encoded as the other clients do,
// so that services in different languages can share it.
func (r request) withKey(key string) request {
	r.key, r.mayRepeat = key, key != ""
	if key == "" {
		r.key = newID()
	}
	field := r.key
	if printableASCII.MatchString(field) {
		// Without the quotes, HTTP would strip the spaces around the key, and the node would strip its own quotes.
		field = `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(field) + `"`
	} else if unsendableKey.MatchString(field) {
		r.invalid = fmt.Errorf("a key can't contain control characters, or be padded non-ASCII text; got %q", key)
	}
	r.header.Set("Idempotency-Key", field)
	return r
}
