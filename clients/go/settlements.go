package quorate

// This file ends jobs, and delivers their commits.

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// With more jobs than maxJobsForVoids, a void isn't retried, so that it can't take a commit's room. Its hold expires.
	maxJobsForVoids = 1_000
	// settleTime is how long a commit is retried.
	settleTime = time.Hour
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

// end commits or voids the holds in the background. Only the first call has an effect.
func (j *Job) end(hasSucceeded bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if hasSucceeded {
		j.reportTheRest()
	}
	j.settle()
}

// cutShort ends the job if it has reported any usage.
func (j *Job) cutShort() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, hold := range j.holds {
		if hold.used != 0 && !j.hasEnded {
			j.isCutShort = true
			j.settle()
		}
	}
}

// settle needs j.mu.
func (j *Job) settle() {
	if j.hasEnded {
		return
	}
	j.hasEnded = true
	if j.stopExtending != nil {
		j.stopExtending()
	}
	c := j.client
	c.update(func() { c.settling++; delete(c.running, j) })
	var left atomic.Int32
	left.Store(int32(len(j.holds)))
	for _, hold := range j.holds {
		go func(commit FailedCommit) {
			c.settle(commit)
			if left.Add(-1) == 0 {
				c.update(func() { c.jobs--; c.settling-- })
				close(j.settled)
			}
		}(FailedCommit{Name: hold.name, ID: j.id, Amount: hold.used, RepeatBy: hold.expiresAt.Add(retention)})
	}
}

// settle commits the amount, or voids the hold if that is 0. It reports a failed commit once.
func (c *Client) settle(commit FailedCommit) {
	used, isReported := commit.Amount, false
	r := forJob(commitRequest(commit.Name, commit.ID, used, true))
	if used == 0 {
		r = forJob(holdRequest(http.MethodDelete, nil, commit.Name, commit.ID))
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
