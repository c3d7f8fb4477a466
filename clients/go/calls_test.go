package quorate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func until(isDone func() bool) {
	for start := time.Now(); !isDone(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > patience {
			panic("a condition never came true")
		}
	}
}

func stoppedTimer() *time.Timer {
	timer := time.NewTimer(patience)
	timer.Stop()
	return timer
}

func TestAGeneratedKeyIsShortLivedAndIsNotSentAfterItsDeadline(t *testing.T) {
	_, name := connect(t)
	seen := make(chan http.Header, 2)
	c := through(t, Config{}, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		seen <- r.Header.Clone()
		return false
	})
	must(c.Add(background, name, 1, nil))
	header := <-seen
	key := strings.Trim(header.Get("Idempotency-Key"), `"`)
	equal(t, "120000ms", header.Get("Idempotency-TTL"))
	equal(t, "true", must(c.Add(background, name, 1, &AddOptions{Key: key})).Replayed)
	<-seen

	_, err := c.Add(background, name, 1, &AddOptions{Key: request{}.withGeneratedKey(keyMargin).key})
	is(t, err, ErrUnknown)
	equal(t, "key-too-old 0", err.(*Error).Code, len(seen))
}

func TestGeneratedKeysFitAShorterKeyRetention(t *testing.T) {
	c, name := connect(t) // go.system.test.ts gives its nodes a retention of 10 minutes.
	c.keyRetention.Store(int64(time.Hour))
	equal(t, "1 10m0s", must(c.Add(background, name, 1, nil)).Value, time.Duration(c.keyRetention.Load()))
}

func TestContentionIsRetriedOnlyWithTheClientsOwnKeys(t *testing.T) {
	_, name := connect(t)
	var requests atomic.Int32
	var keys sync.Map
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if _, isRepeat := keys.LoadOrStore(r.URL.String()+r.Header.Get("Idempotency-Key"), true); isRepeat {
			t.Error("a key was sent again")
		}
		if strings.HasSuffix(r.URL.Path, "/commit") || requests.Add(1)%2 == 0 {
			return false
		}
		w.Header().Set("Counter-Outcome", "refused")
		return respond(w, http.StatusConflict, "contention")
	})
	charges, work := []Charge{{Name: name, Amount: 1}}, func(context.Context, *Job) error { return nil }
	must(c.Add(background, name, 1, nil))
	must(c.AddAll(background, charges, nil))
	must(c.Hold(background, name, 1, nil))
	must(c.HoldAll(background, charges, nil))
	is(t, c.WithHold(background, name, 1, nil, work), nil)
	is(t, c.WithHolds(background, charges, nil, work), nil)
	_, err := c.AddAll(background, charges, &AddAllOptions{Key: "mine"})
	is(t, err, ErrContention)
	is(t, err, ErrNotCounted)
	equal(t, "false 13", errors.Is(err, ErrOverLimit), requests.Load())
}

func TestAllOrNothingCallsNameTheCounterThatRejects(t *testing.T) {
	c, name := connect(t)
	bounds := Bounds{Limits: []string{"5/1h", "9/month"}, Rate: "9/1h", Burst: 9, Max: Int64(9), Expire: time.Hour}
	charges := []Charge{{Name: name + "a", Amount: 2}, {Name: name + "b", Amount: 2, Bounds: bounds}}
	for _, want := range []string{"2 false", "2 true"} {
		added := must(c.AddAll(background, charges, &AddAllOptions{Key: "k"}))
		equal(t, want, added[1].Value, added[1].Replayed)
	}
	for _, want := range []string{"h held false", "h held true"} {
		hold := must(c.HoldAll(background, charges, &HoldAllOptions{ID: "h", TTL: time.Hour}))[1]
		equal(t, want, hold.ID, hold.Status, hold.Replayed)
	}
	_, err := c.AddAll(background, charges, nil)
	is(t, err, ErrOverLimit)
	equal(t, name+"b 2+2", err.(*Error).Name, state(c, name+"a"))
}

func TestAJobUnderSeveralHoldsBillsEachItsOwnAmount(t *testing.T) {
	c, name := connect(t)
	charges := []Charge{{Name: name + "a", Amount: 50}, {Name: name + "b", Amount: 50}, {Name: name + "c", Amount: 1}}
	is(t, c.WithHolds(background, charges, nil, nil), ErrNotCounted)
	options := &JobAllOptions{ReportTo: []string{name + "a", name + "b"}}
	is(t, c.WithHolds(background, charges, options, func(_ context.Context, job *Job) error {
		is(t, job.Report(7), nil)
		return job.ReportTo(name+"b", 9)
	}), nil)
	equal(t, "7+0 9+0 1+0", state(c, name+"a"), state(c, name+"b"), state(c, name+"c"))
}

func TestSetAndDelete(t *testing.T) {
	c, name := connect(t)
	equal(t, "{7 false}", must(c.Set(background, name, 7, &SetOptions{TTL: time.Hour, Key: "k"})))
	must(c.Hold(background, name, -2, &HoldOptions{Bounds: Bounds{Min: Int64(0)}}))
	equal(t, "{7 -2 5}", must(c.Available(background, name)))
	equal(t, "{7 false}", must(c.Delete(background, name, &DeleteOptions{Erase: true})))
	equal(t, "true 0+0", must(c.Set(background, name, 7, &SetOptions{TTL: time.Hour, Key: "k"})).Replayed, state(c, name))
}

func TestOverridesActivityAndUsage(t *testing.T) {
	c, name := connect(t)
	name = "api:" + name
	must(c.Add(background, name, 3, nil))
	raise := Override{Raise: &Sizes{Rate: "50/1s"}, Until: PeriodEnd}
	for _, want := range []string{"1 false", "1 true"} {
		plan := must(c.SetOverride(background, name, "launch", raise, &PlanOptions{Key: "k", Note: "sale"}))
		equal(t, want, len(plan.Overrides), plan.Replayed)
	}
	equal(t, "0", len(must(c.EndOverride(background, name, "launch", nil)).Overrides))
	var changes []string
	is(t, c.Activity(background, name, func(change Change) error {
		changes = append(changes, change.Type+":"+change.ID+":"+change.Note)
		return nil
	}), nil)
	equal(t, "[override:launch: override:launch:sale]", changes)

	period := must(c.Usage(background, name)).Periods[0]
	equal(t, "free month 3 true", period.Plan, period.Unit, period.Used, period.Open)
	var rows []UsageRow
	is(t, c.UsageReport(background, &UsageReportOptions{Prefix: name, Unit: "month"}, func(row UsageRow) error {
		rows = append(rows, row)
		return nil
	}), nil)
	equal(t, fmt.Sprint([]UsageRow{{name, period}}), rows)
	err := c.UsageReport(background, &UsageReportOptions{EndedBy: time.Now().Add(time.Hour)}, nil)
	equal(t, "400", err.(*Error).Status)
}

func TestAReportWithoutItsTrailerIsIncomplete(t *testing.T) {
	direct, name := connect(t)
	must(direct.Add(background, "api:"+name, 1, nil))
	c := through(t, Config{}, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "&trailer=", "", 1)
		return false
	})
	err := c.UsageReport(background, &UsageReportOptions{Prefix: "api:" + name}, func(UsageRow) error { return nil })
	equal(t, "report-incomplete", err.(*Error).Code)
}

func TestAWatchReconnectsAndNeverGoesBack(t *testing.T) {
	direct, name := connect(t)
	must(direct.Set(background, name, 5, nil))
	var streams atomic.Int32
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if !strings.HasSuffix(r.URL.Path, "/value") || streams.Add(1) > 2 {
			return false
		}
		// The first node has an early state and shuts down, and the second is further behind.
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, ":\r\n\r\nid: 0%d\r\ndata: %[1]d\r\n\r\nevent: error\ndata: 9\n\n", 3-streams.Load())
		return true
	})
	ctx, cancel := context.WithCancel(background)
	var values []Amount
	is(t, c.Watch(ctx, name, func(value Amount) error {
		if values = append(values, value); value == "5" {
			must(direct.Add(background, name, 1, nil))
		} else if value == "6" {
			cancel()
		}
		return nil
	}), context.Canceled)
	equal(t, "[2 5 6]", values)
}

func TestAWatchOfStockSeesAHoldExpire(t *testing.T) {
	c, name := connect(t)
	must(c.Set(background, name, 5, nil))
	errDone, hasSeenHold := errors.New("done"), false
	is(t, c.WatchAvailable(background, name, func(stock Stock) error {
		if stock.Available == "3" {
			hasSeenHold = true
		} else if stock.Available == "5" && hasSeenHold {
			return errDone
		} else if stock.Available == "5" {
			must(c.Hold(background, name, -2, &HoldOptions{Bounds: Bounds{Min: Int64(0)}, TTL: 3 * time.Second}))
		}
		return nil
	}), errDone)
}

func TestAHoldWhoseVoidMayStillArriveIsNotPlacedAgain(t *testing.T) {
	direct, name := connect(t)
	var requests atomic.Int32
	c := through(t, Config{}, func(w http.ResponseWriter, r *http.Request, node http.Handler) bool {
		switch requests.Add(1) {
		case 1, 4:
			return respond(w, http.StatusBadGateway, "")
		case 2, 5:
			return respond(w, http.StatusUnauthorized, "token-needed")
		}
		return false
	})
	options := &HoldOptions{ID: "h", Bounds: Bounds{Max: Int64(1)}}
	other := must(direct.Hold(background, name, 1, nil))
	// The first call leaves an attempt in doubt. The second is rejected, and its void fails.
	for call := 0; call < 2; call++ {
		_, err := c.Hold(background, name, 1, options)
		is(t, err, ErrUnknown)
	}
	must(direct.Void(background, name, other.ID))
	_, err := c.Hold(background, name, 1, options)
	is(t, err, ErrHoldEnded)
	equal(t, "0+0", state(direct, name))
}

func TestOnlyTheLatestDoubtsAreRemembered(t *testing.T) {
	var d doubts
	for i := 0; i <= maxDoubts; i++ {
		d.set(fmt.Sprint(i), true)
	}
	d.set("2", false)
	equal(t, "false true false 9999", d.has("0"), d.has("1"), d.has("2"), len(d.resources))
}
