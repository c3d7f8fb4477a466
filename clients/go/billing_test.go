package quorate

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestCloseBillsWhatRunningJobsHaveReportedAndWaitsForTheOthers(t *testing.T) {
	direct, name := connect(t)
	c, _ := connect(t)
	started, cut, results := make(chan struct{}), make(chan struct{}), make(chan error, 2)
	for _, work := range []func(context.Context, *Job) error{
		func(_ context.Context, job *Job) error {
			_ = job.Report(53)
			started <- struct{}{}
			until(func() bool { return job.Report(53) != nil })
			close(cut)
			equal(t, "true", job.Report(54) != nil)
			return nil
		},
		func(_ context.Context, job *Job) error {
			started <- struct{}{}
			<-cut
			return job.Report(100)
		},
	} {
		go func(work func(context.Context, *Job) error) {
			results <- c.WithHold(background, name, 1_000, nil, work)
		}(work)
		<-started
	}
	ctx, cancel := context.WithCancel(background)
	cancel()
	equal(t, "<nil> 153+0 <nil> <nil>", c.Close(ctx), state(direct, name), <-results, <-results)
}

func TestWorkKeepsItsContextAfterItReturns(t *testing.T) {
	c, name := connect(t)
	var kept context.Context
	is(t, c.WithHold(background, name, 1, nil, func(ctx context.Context, _ *Job) error {
		kept = ctx
		return nil
	}), nil)
	is(t, kept.Err(), nil)
}

// expiring is a context whose deadline passes when it is canceled.
type expiring struct{ context.Context }

func (expiring) Deadline() (time.Time, bool) { return time.Now().Add(patience), true }

func (e expiring) Err() error {
	if e.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestUnderAnOuterTimeoutTheStatusIsTheOneThatTheCallerGets(t *testing.T) {
	// buffered is like the writer of http.TimeoutHandler, which can't flush, and opaque like echo's.
	type buffered struct{ http.ResponseWriter }
	writers := map[string]func(http.ResponseWriter) http.ResponseWriter{
		"direct":   func(w http.ResponseWriter) http.ResponseWriter { return w },
		"buffered": func(w http.ResponseWriter) http.ResponseWriter { return buffered{w} },
		"opaque":   func(http.ResponseWriter) http.ResponseWriter { return httptest.NewRecorder() },
	}
	for _, one := range []struct{ writer, steps, want string }{
		{"direct", "write expire", "201"}, {"direct", "expire write", "201"}, {"direct", "expire", "504"},
		{"buffered", "write", "201"}, {"buffered", "write expire", "504"}, {"buffered", "expire write", "504"},
		{"opaque", "write expire", "201"}, {"opaque", "expire write", "504"}, {"opaque", "expire", "504"},
	} {
		statuses := make(chan int, 2)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx, expire := context.WithCancel(background)
			defer expire()
			serveRecorded(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				for _, step := range strings.Fields(one.steps) {
					if step == "write" {
						w.WriteHeader(http.StatusCreated)
					} else {
						expire()
					}
				}
			}), writers[one.writer](w), r.WithContext(expiring{ctx}), func(status int) { statuses <- status })
		}))
		must(server.Client().Get(server.URL)).Body.Close()
		server.Close()
		equal(t, fmt.Sprintf("%v %s 0", one, one.want), one, <-statuses, len(statuses))
	}
}
