// This program sells seats without overselling: it holds them, takes the payment, and commits the hold.
// It is safe to run again with the same order, for example after a crash, while the hold is live or committed.
//
// Usage: go run main.go ORDER SEATS
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	localNodes     = "http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779"
	callTimeout    = 30 * time.Second // for a call, including retries
	attemptTimeout = 2 * time.Second  // for one node

	capacity  = 10
	seatPrice = 25
)

// ErrUnknown means that no node gave a definite response in time. A write may have been applied,
// so repeat it with the same key or hold ID.
var ErrUnknown = errors.New("the outcome is unknown")

// errNotApplied marks an attempt that a node has turned away for now.
var errNotApplied = errors.New("not applied")

// overloaded is such an attempt at an overloaded node.
type overloaded struct {
	error
	retryAfter time.Duration
}

func (overloaded) Unwrap() error { return errNotApplied }

// A redirect would turn a POST into a GET, whose response looks like that of a successful write.
var httpClient = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Rejected is a 4xx response, such as 409 for an exceeded bound. Retrying the same request won't help.
type Rejected struct {
	Status     int
	Code       string // a stable error code, such as "out-of-bounds"
	HoldStatus string // set if the hold exists
	Detail     string
	inDoubt    bool // an earlier attempt may still be on its way
}

func (r *Rejected) Error() string { return r.Code + ": " + r.Detail }

// Client is a minimal Quorate client that retries safely across nodes. It is safe for concurrent use.
type Client struct {
	Nodes []string
	Token string
}

// Add adds to a counter once per key, and returns the new value.
func (c Client) Add(ctx context.Context, name string, amount int64, key string) (int64, error) {
	return c.call(ctx, "POST", "/counter/"+url.PathEscape(name), fmt.Sprint(amount), key)
}

// Hold reserves an amount. A hold's ID makes all of its requests safe to retry, so they need no key.
func (c Client) Hold(ctx context.Context, name, id string, amount int64, options url.Values) error {
	_, err := c.call(ctx, "PUT", holdPath(name, id)+"?"+options.Encode(), fmt.Sprint(amount), "")
	var rejected *Rejected
	// The rejection of a hold isn't stored, so a delayed attempt could still place it.
	if errors.As(err, &rejected) && rejected.inDoubt && rejected.Status == 409 && rejected.Code != "hold-ended" {
		if err := c.Void(ctx, name, id); err != nil {
			return fmt.Errorf("%w: the hold may be placed, and could not be voided: %v", ErrUnknown, err)
		}
	}
	return err
}

// Commit counts the amount that is held, and returns the new value.
func (c Client) Commit(ctx context.Context, name, id string) (int64, error) {
	return c.call(ctx, "POST", holdPath(name, id)+"/commit", "", "")
}

// Void releases a hold without counting it.
func (c Client) Void(ctx context.Context, name, id string) error {
	_, err := c.call(ctx, "DELETE", holdPath(name, id), "", "")
	return err
}

func holdPath(name, id string) string {
	return "/counter/" + url.PathEscape(name) + "/holds/" + url.PathEscape(id)
}

// call sends the same request to one node after another, until one of them gives a definite response.
func (c Client) call(ctx context.Context, method, path, body, key string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	backoff := 20 * time.Millisecond
	overloads := 0
	inDoubt := false
	for i := rand.Intn(len(c.Nodes)); ; i++ {
		value, err := c.attempt(ctx, method, c.Nodes[i%len(c.Nodes)]+path, body, key)
		if err == nil {
			return value, nil
		}
		var rejected *Rejected
		if errors.As(err, &rejected) {
			// Only a node's errors have a code.
			if inDoubt && (rejected.Code == "" || rejected.Status == 401 || rejected.Status == 403) {
				return 0, fmt.Errorf("%w; last attempt: %v", ErrUnknown, err)
			}
			rejected.inDoubt = inDoubt
			return 0, rejected
		}
		if !errors.Is(err, errNotApplied) && !errors.Is(err, syscall.ECONNREFUSED) {
			inDoubt = true
		}
		pause := time.Duration(rand.Int63n(int64(backoff)))
		// Quick retries would multiply the load.
		var busy overloaded
		if errors.As(err, &busy) {
			pause = time.Duration(float64(busy.retryAfter<<overloads) * (1 + rand.Float64()/2))
			overloads++
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("%w; last attempt: %v", ErrUnknown, err)
		case <-time.After(pause):
		}
		if backoff < time.Second {
			backoff *= 2
		}
	}
}

func (c Client) attempt(ctx context.Context, method, target, body, key string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	if key != "" {
		// Percent-encoding makes any key a valid header value.
		request.Header.Set("Idempotency-Key", url.QueryEscape(key))
	}
	if c.Token != "" {
		request.Header.Set("Authorization", "Bearer "+c.Token)
	}
	response, err := httpClient.Do(request)
	if err != nil {
		return 0, err // The node may have applied the request before the connection broke.
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err
	}
	text := strings.TrimSpace(string(content))
	code := response.Header.Get("Quorate-Error")
	switch status := response.StatusCode; {
	case status == 200:
		return strconv.ParseInt(text, 10, 64)
	case status == 503 && response.Header.Get("Quorate-Overloaded") != "":
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
		return 0, overloaded{fmt.Errorf("%s returned 503: %s", target, text), time.Duration(seconds) * time.Second}
	case status == 503 && code != "":
		return 0, fmt.Errorf("%w: %s returned 503: %s", errNotApplied, target, text)
	case status >= 500 || status == 408 || status == 429:
		// The outcome is unknown. With a key, it is safe to retry.
		return 0, fmt.Errorf("%s returned %d: %s", target, status, text)
	default:
		return 0, &Rejected{Status: status, Code: code, HoldStatus: response.Header.Get("Hold-Status"), Detail: text}
	}
}

// charge stands in for a payment provider, which would also get the order as its idempotency key.
func charge(order string, amount int64) error { return nil }

func sell(ctx context.Context, quorate Client, order string, seats int64) error {
	// If this process dies, the hold expires after its TTL, and the seats go back on sale.
	err := quorate.Hold(ctx, "concert:seats", order, seats, url.Values{"max": {fmt.Sprint(capacity)}, "ttl": {"10m"}})
	var rejected *Rejected
	// An earlier run may have committed the hold and then crashed. The remaining steps are safe to repeat.
	if err != nil && !(errors.As(err, &rejected) && rejected.HoldStatus == "committed") {
		return err
	}
	if err := charge(order, seats*seatPrice); err != nil {
		_ = quorate.Void(ctx, "concert:seats", order) // If this fails, the hold expires.
		return err
	}
	sold, err := quorate.Commit(ctx, "concert:seats", order)
	if err != nil {
		return err
	}
	revenue, err := quorate.Add(ctx, "concert:revenue", seats*seatPrice, order)
	if err != nil {
		return err
	}
	fmt.Printf("%d of %d seats sold, revenue %d\n", sold, capacity, revenue)
	return nil
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: go run main.go ORDER SEATS")
	}
	seats, err := strconv.ParseInt(os.Args[2], 10, 32)
	if err != nil || seats < 1 {
		log.Fatal("SEATS must be a positive integer")
	}
	nodes := os.Getenv("QUORATE_NODES")
	if nodes == "" {
		nodes = localNodes
	}
	quorate := Client{Nodes: strings.Split(nodes, ","), Token: os.Getenv("QUORATE_TOKEN")}
	if err := sell(context.Background(), quorate, os.Args[1], seats); err != nil {
		log.Fatal(err)
	}
}
