package quorate

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync"
	"time"
)

const (
	// maxJobs is the most jobs that can be running or settling. A commit is never dropped for lack of room, so new jobs
	// fail instead.
	maxJobs = 10_000
	// retention is how long the cluster remembers a job's hold after its expiry.
	retention = time.Hour
)

// JobOptions are the options of [Client.WithHold].
type JobOptions struct {
	Bounds Bounds
	// TTL is how long the amount stays reserved if this process dies. The default is a minute.
	TTL time.Duration
}

// A Job is work that runs under holds. Its methods are safe for concurrent use.
type Job struct {
	client *Client
	id     string
	ttl    time.Duration
	header http.Header
	// reportTo names the counters that Report applies to.
	reportTo []string
	// stopExtending is nil until the holds are placed.
	stopExtending context.CancelFunc
	// settled is closed once the job has ended, and each hold's commit or void is done or given up.
	settled chan struct{}

	mu       sync.Mutex
	holds    []jobHold
	hasEnded bool
	// isCutShort says that Close has ended the job, and no report has come too late since.
	isCutShort bool
}

type jobHold struct {
	name         string
	amount, used int64
	hasReport    bool
	// expiresAt counts from when the request was sent, so the hold lasts at least until then.
	expiresAt time.Time
}

// ID returns the ID of the job's holds.
func (j *Job) ID() string { return j.id }

// Header returns the RateLimit headers as of the placement of the hold. It is empty for [Client.WithHolds].
func (j *Job) Header() http.Header { return j.header.Clone() }

// Report sets the total that the job has used so far. It doesn't block, so call it for every chunk of a stream.
//
// It returns an error if the job has ended, or if the amount doesn't have the sign of the hold. Such an amount still
// shows that work was done, so without a valid report, the whole hold is then counted.
func (j *Job) Report(amount int64) error { return j.report(j.reportTo, amount) }

// ReportTo is like [Job.Report], for one of the counters of [Client.WithHolds].
func (j *Job) ReportTo(name string, amount int64) error { return j.report([]string{name}, amount) }

func (j *Job) report(names []string, amount int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if hold := j.holdOn(names[0]); j.isCutShort && hold != nil && hold.used != amount {
		j.isCutShort = false
		log.Printf("quorate: a job reported %d to %q after Close had billed %d, which stands", amount, hold.name, hold.used)
	}
	if j.hasEnded {
		return errors.New("quorate: the job has ended, because its function has returned or the client is closed")
	}
	for _, name := range names {
		if hold := j.holdOn(name); hold == nil || (amount != 0 && (amount < 0) != (hold.amount < 0)) {
			j.reportTheRest()
			return fmt.Errorf("quorate: a report needs a hold with the sign of its amount; got %d for %q", amount, name)
		}
	}
	for _, name := range names {
		hold := j.holdOn(name)
		hold.used, hold.hasReport = amount, true
	}
	return nil
}

func (j *Job) holdOn(name string) *jobHold {
	for i := range j.holds {
		if j.holds[i].name == name {
			return &j.holds[i]
		}
	}
	return nil
}

// reportTheRest counts each hold that has no report in full.
func (j *Job) reportTheRest() {
	for i := range j.holds {
		if hold := &j.holds[i]; !hold.hasReport {
			hold.used, hold.hasReport = hold.amount, true
		}
	}
}

// WithHold reserves the most that work can cost, runs it, and counts what it did cost. It returns the error of work.
// If the hold can't be placed, it returns that error, such as [ErrOverLimit]: work hasn't run, and nothing is counted.
//
// The last [Job.Report] is counted, even if work fails, panics or is canceled, and even beyond the hold and the limits,
// because the work is done. Without a report, the whole amount is counted if work returns nil, and otherwise nothing.
//
// The client extends the hold while work runs. WithHold then waits for the commit, even if ctx has ended, because the
// process may be about to exit. If the cluster is unavailable, it returns after the client's timeout, and the client
// keeps retrying in the background for an hour. Call [Client.Close] before the process exits: if work is still running,
// that counts its last report, and later ones fail. If the process dies, the hold expires, and nothing is counted.
func (c *Client) WithHold(
	ctx context.Context, name string, amount int64, options *JobOptions, work func(context.Context, *Job) error,
) error {
	o := orZero(options)
	charges := []Charge{{Name: name, Amount: amount}}
	return c.runJob(ctx, charges, []string{name}, o.TTL, work, func(job *Job, deadline time.Time) (headers, error) {
		r := forJob(placement(name, job.id, amount, o.Bounds, job.ttl))
		r.deadline = deadline
		return c.place(ctx, name, r, &struct{}{})
	})
}

// JobAllOptions are the options of [Client.WithHolds].
type JobAllOptions struct {
	// TTL is as in [JobOptions].
	TTL time.Duration
	// ReportTo names the counters that [Job.Report] applies to, by default all. It is required if their amounts differ,
	// because they may then count different things, such as tokens and calls.
	ReportTo []string
}

// WithHolds is like [Client.WithHold] for up to 16 counters. It runs work only if all of them admit their amounts.
func (c *Client) WithHolds(
	ctx context.Context, charges []Charge, options *JobAllOptions, work func(context.Context, *Job) error,
) error {
	o := orZero(options)
	reportTo, err := checkReportTo(charges, o.ReportTo)
	if err != nil {
		return &Error{Code: "invalid-argument", Detail: err.Error(), outcome: ErrNotCounted}
	}
	return c.runJob(ctx, charges, reportTo, o.TTL, work, func(job *Job, deadline time.Time) (headers, error) {
		r := forJob(placementOfAll(charges, job.id, job.ttl))
		r.deadline = deadline
		return c.send(ctx, r, &struct{}{})
	})
}

// checkReportTo finds an ambiguous report up front, because by the time it is made, the work is done.
func checkReportTo(charges []Charge, reportTo []string) ([]string, error) {
	amounts, all := map[string]int64{}, []string{}
	for _, charge := range charges {
		if len(reportTo) == 0 && charge.Amount != charges[0].Amount {
			return nil, errors.New("the amounts differ, so ReportTo must name the counters that Report applies to")
		}
		amounts[charge.Name], all = charge.Amount, append(all, charge.Name)
	}
	if len(reportTo) == 0 {
		return all, nil
	}
	for _, name := range reportTo {
		if amount, ok := amounts[name]; !ok || (amount < 0) != (amounts[reportTo[0]] < 0) {
			return nil, fmt.Errorf("ReportTo must name counters of the job whose amounts have the same sign; got %q", name)
		}
	}
	return append([]string(nil), reportTo...), nil
}

func (c *Client) runJob(
	ctx context.Context, charges []Charge, reportTo []string, ttl time.Duration,
	work func(context.Context, *Job) error, place func(job *Job, deadline time.Time) (headers, error),
) error {
	if ttl == 0 {
		ttl = defaultTTL
	}
	var job *Job
	err := c.withID(ctx, "", func(id string, deadline time.Time) error {
		job = c.newJob(id, ttl, charges)
		job.reportTo = reportTo
		return job.start(func() (headers, error) { return place(job, deadline) })
	})
	if err != nil {
		return err
	}
	hasSucceeded := false
	defer func() {
		job.end(hasSucceeded)
		timer := time.NewTimer(c.config.Timeout)
		defer timer.Stop()
		select {
		case <-job.settled:
		case <-timer.C:
		}
	}()
	err = work(ctx, job)
	hasSucceeded = err == nil
	return err
}

func (c *Client) newJob(id string, ttl time.Duration, charges []Charge) *Job {
	job := &Job{client: c, id: id, ttl: ttl, settled: make(chan struct{})}
	for _, charge := range charges {
		job.holds = append(job.holds, jobHold{name: charge.Name, amount: charge.Amount, expiresAt: time.Now().Add(ttl)})
	}
	return job
}

// start places the job's holds. After a success, the caller must end the job.
func (j *Job) start(place func() (headers, error)) error {
	c := j.client
	if err := c.admitJob(); err != nil {
		return err
	}
	sentAt := time.Now()
	header, err := place()
	if errors.Is(err, ErrUnknown) || errors.Is(err, ErrHoldEnded) {
		// A hold may be live, and would then block the customer's balance until it expires.
		j.end(false)
		return err
	}
	if err != nil {
		c.update(func() { c.jobs-- })
		return err
	}
	extending, stop := context.WithCancel(c.background)
	j.header, j.stopExtending = rateLimitHeader(header), stop
	for i := range j.holds {
		go j.keepLive(extending, &j.holds[i], sentAt)
	}
	c.update(func() { c.running[j] = struct{}{} })
	return nil
}

func (c *Client) admitJob() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return &Error{Code: "client-closed", Detail: "the client is closed", outcome: ErrNotCounted}
	}
	if c.jobs >= maxJobs {
		detail := fmt.Sprintf("%d jobs are running, or their commits are being retried", maxJobs)
		return &Error{Code: "too-many-calls", Detail: detail, outcome: ErrNotCounted}
	}
	c.jobs++
	return nil
}

// keepLive extends the hold until ctx ends. If it expires anyway, others can take its room, but the commit still counts.
func (j *Job) keepLive(ctx context.Context, hold *jobHold, sentAt time.Time) {
	for sleep(ctx, time.Until(sentAt.Add(j.ttl/3))) {
		r := forJob(extendRequest(hold.name, j.id, j.ttl))
		r.attemptTimeout = j.ttl / 6 // An extension must get past a frozen node before the hold expires.
		sentAt = time.Now()
		_, err := fetch[Hold](ctx, j.client, r)
		if errors.Is(err, ErrHoldEnded) {
			return
		}
		if err == nil {
			j.mu.Lock()
			hold.expiresAt = sentAt.Add(j.ttl)
			j.mu.Unlock()
		}
	}
}

// forJob shortens a hold's retention. Each hold is a row on every node, so a job's is kept only for as long as its
// commit is retried.
func forJob(r request) request {
	r.retention = milliseconds(retention)
	return r
}
