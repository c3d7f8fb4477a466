package quorate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"
)

const (
	// maxJobs is the most jobs that can be running or settling. A commit is never dropped for lack of room, so new jobs
	// fail instead.
	maxJobs = 10_000
	// With more jobs than maxJobsForVoids, a void isn't retried, so that it can't take a commit's room. Its hold expires.
	maxJobsForVoids = 1_000
	// settleTime is how long a commit is retried.
	settleTime = time.Hour
	// retention is how long the cluster remembers a job's hold after its expiry.
	retention = time.Hour
	// In an outage, the pauses between retries grow with the number of jobs, to keep their rate near retriesPerSecond.
	retriesPerSecond = 500
	// repeatTime is how long before the end of its hold's retention a failing commit is reported, so that it can still be
	// repeated.
	repeatTime = 45 * time.Minute
)

// A FailedCommit is one that the client has given up, or that is still failing 15 minutes after its hold has expired.
// It may have been counted, or may still be, but [Client.Commit] with Force never counts it twice.
type FailedCommit struct {
	Name, ID string
	Amount   int64
	// RepeatBy is the deadline for repeating the commit. After it, the cluster may have forgotten the hold.
	RepeatBy time.Time
}

// JobOptions are the options of [Client.WithHold].
type JobOptions struct {
	Bounds Bounds
	// TTL is how long the amount stays reserved if this process dies. The default is a minute.
	TTL time.Duration
}

// A Job is work that runs under a hold. Its methods are safe for concurrent use.
type Job struct {
	client   *Client
	name, id string
	amount   int64
	header   http.Header
	// stopExtending is nil until the hold is placed.
	stopExtending context.CancelFunc

	mu sync.Mutex
	// expiresAt counts from when the request was sent, so the hold lasts at least until then.
	expiresAt time.Time
	used      int64
	hasReport bool
	hasEnded  bool
}

// ID returns the ID of the job's hold.
func (j *Job) ID() string { return j.id }

// Header returns the RateLimit headers as of the placement of the hold.
func (j *Job) Header() http.Header { return j.header.Clone() }

// Report sets the total that the job has used so far. It doesn't block, so call it for every chunk of a stream.
//
// It returns an error if the job has ended, or if the amount doesn't have the sign of the hold. Such an amount still
// shows that work was done, so without a valid report, the whole hold is then counted.
func (j *Job) Report(amount int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.hasEnded {
		return errors.New("quorate: the job has ended, so report before its function returns")
	}
	if amount != 0 && (amount < 0) != (j.amount < 0) {
		if !j.hasReport {
			j.used, j.hasReport = j.amount, true
		}
		return fmt.Errorf("quorate: the reported amount must have the sign of the hold; got %d", amount)
	}
	j.used, j.hasReport = amount, true
	return nil
}

// WithHold reserves the most that work can cost, runs it, and counts what it did cost. It returns the error of work.
// If the hold can't be placed, it returns that error, such as [ErrOverLimit]: work hasn't run, and nothing is counted.
//
// The last [Job.Report] is counted, even if work fails, panics or is canceled, and even beyond the hold and the limits,
// because the work is done. Without a report, the whole amount is counted if work returns nil, and otherwise nothing.
//
// The client extends the hold while work runs. WithHold then waits for the commit, even if ctx has ended, because the
// process may be about to exit. If the cluster is unavailable, it returns after the client's timeout, and the client
// keeps retrying in the background for an hour. Call [Client.Close] before the process exits. If the process dies, the
// hold expires, and nothing is counted.
func (c *Client) WithHold(
	ctx context.Context, name string, amount int64, options *JobOptions, work func(context.Context, *Job) error,
) error {
	o := orZero(options)
	if o.TTL == 0 {
		o.TTL = defaultTTL
	}
	job, err := c.startJob(ctx, name, amount, o.TTL, forJob(placement(name, newID(), amount, o.Bounds, o.TTL)))
	if err != nil {
		return err
	}
	hasSucceeded := false
	defer func() {
		settled := job.end(hasSucceeded)
		ctx, cancel := context.WithTimeout(context.Background(), c.config.Timeout)
		defer cancel()
		select {
		case <-settled:
		case <-ctx.Done():
		}
	}()
	err = work(ctx, job)
	hasSucceeded = err == nil
	return err
}

// startJob places a hold with r. After a success, the caller must end the job.
func (c *Client) startJob(ctx context.Context, name string, amount int64, ttl time.Duration, r request) (*Job, error) {
	if err := c.admitJob(); err != nil {
		return nil, err
	}
	job := &Job{client: c, name: name, id: r.key, amount: amount}
	sentAt := time.Now()
	header, err := c.place(ctx, name, r, &struct{}{})
	if errors.Is(err, ErrUnknown) {
		// The hold may be placed, and would then block the customer's balance until it expires.
		job.end(false)
		return nil, err
	}
	if err != nil {
		c.update(func() { c.jobs-- })
		return nil, err
	}
	job.header, job.expiresAt = rateLimitHeader(header), sentAt.Add(ttl)
	extending, stop := context.WithCancel(c.background)
	job.stopExtending = stop
	go job.keepLive(extending, ttl, sentAt)
	return job, nil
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
func (j *Job) keepLive(ctx context.Context, ttl time.Duration, sentAt time.Time) {
	r := forJob(extendRequest(j.name, j.id, ttl))
	r.attemptTimeout = ttl / 6 // An extension must get past a frozen node before the hold expires.
	for sleep(ctx, time.Until(sentAt.Add(ttl/3))) {
		sentAt = time.Now()
		_, err := fetch[Hold](ctx, j.client, r)
		if errors.Is(err, ErrHoldEnded) {
			return
		}
		if err == nil {
			j.mu.Lock()
			j.expiresAt = sentAt.Add(ttl)
			j.mu.Unlock()
		}
	}
}

// end commits or voids the hold in the background. The channel is closed once that is done or given up.
func (j *Job) end(hasSucceeded bool) <-chan struct{} {
	j.mu.Lock()
	j.hasEnded = true
	if hasSucceeded && !j.hasReport {
		j.used = j.amount
	}
	commit := FailedCommit{Name: j.name, ID: j.id, Amount: j.used, RepeatBy: j.expiresAt.Add(retention)}
	j.mu.Unlock()
	if j.stopExtending != nil {
		j.stopExtending()
	}

	c, settled := j.client, make(chan struct{})
	c.update(func() { c.settling++ })
	go func() {
		defer close(settled)
		defer c.update(func() { c.jobs--; c.settling-- })
		j.settle(commit)
	}()
	return settled
}

// settle commits the amount, or voids the hold if that is 0. It reports a failed commit once.
func (j *Job) settle(commit FailedCommit) {
	used, isReported := commit.Amount, false
	c, r := j.client, forJob(commitRequest(j.name, j.id, used, true))
	if used == 0 {
		r = forJob(holdRequest(http.MethodDelete, nil, j.name, j.id))
	}
	ctx, cancel := context.WithTimeout(c.background, settleTime)
	defer cancel()
	for {
		_, err := fetch[Hold](ctx, c, r)
		c.mu.Lock()
		jobs := c.jobs
		c.mu.Unlock()
		pause := scaled(time.Second, (0.5+randomFraction())*(1+float64(jobs)/retriesPerSecond))
		isOver := !errors.Is(err, ErrUnknown) || (used == 0 && jobs > maxJobsForVoids) || !sleep(ctx, pause)
		if err != nil && used != 0 && !isReported && (isOver || time.Until(commit.RepeatBy) <= repeatTime) {
			isReported = true
			c.config.OnCommitFailed(commit, err)
		}
		if isOver {
			return
		}
		r.isSingleShot = true
	}
}

// forJob shortens a hold's retention. Each hold is a row on every node, so a job's is kept only for as long as its
// commit is retried.
func forJob(r request) request {
	r.header.Set("Idempotency-TTL", milliseconds(retention))
	return r
}
