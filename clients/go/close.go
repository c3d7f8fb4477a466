package quorate

import (
	"context"
	"log"
	"time"
)

const (
	// minGrace lets a job that is about to end make its final report, even if the context of Close has ended already.
	minGrace = time.Second
	// closePoll is how often Close looks at its context and at the reports of running jobs.
	closePoll = 20 * time.Millisecond
)

// Close stops new jobs, bills the running ones, waits for all commits, and closes the idle connections. Call it after
// [http.Server.Shutdown], with the same context.
//
// Running jobs have until ctx ends to finish, but at least a second. If ctx has no deadline, they have [Config.Timeout].
// Close then commits what each has reported, after which [Job.Report] fails. A job that has reported nothing goes on.
//
// Close waits for those jobs and for the commits until [Config.Timeout] after the end of ctx. If that isn't enough, it
// passes the commits that are still being retried to [Config.OnCommitFailed], and returns the context's error. The commits
// of jobs that end even later go there too.
func (c *Client) Close(ctx context.Context) error {
	defer c.transport.CloseIdleConnections()
	closing, done := context.WithCancel(context.Background())
	defer done()
	go c.hurry(ctx, closing)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	for c.jobs > 0 && c.background.Err() == nil {
		c.changed.Wait()
	}
	for c.settling > 0 {
		c.changed.Wait()
	}
	if c.background.Err() == nil {
		return nil
	}
	if c.jobs > 0 {
		log.Printf("quorate: closed with %d running jobs or requests that have nothing to bill yet", c.jobs)
	}
	return ctx.Err()
}

// hurry cuts jobs short once their time is up, and later gives up their commits. It returns early if closing ends.
func (c *Client) hurry(ctx, closing context.Context) {
	start, timeout := time.Now(), c.config.Timeout
	_, hasDeadline := ctx.Deadline()
	var endedAt time.Time
	for sleep(closing, lowered(minGrace, timeout/2)); closing.Err() == nil; sleep(closing, closePoll) {
		if ctx.Err() != nil && endedAt.IsZero() {
			endedAt = time.Now()
		}
		if ctx.Err() != nil || (!hasDeadline && time.Since(start) >= timeout) {
			for _, job := range c.runningJobs() {
				job.cutShort()
			}
		}
		if !endedAt.IsZero() && time.Since(endedAt) >= timeout {
			c.update(c.abandon)
			return
		}
	}
}

func (c *Client) runningJobs() (jobs []*Job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for job := range c.running {
		jobs = append(jobs, job)
	}
	return jobs
}

// update makes a change that Close may be waiting for.
func (c *Client) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Broadcast()
}
