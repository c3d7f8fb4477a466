// The driver for the Go client. See ../../README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"time"

	"quorate.example/quorate"
)

type command struct {
	Op, Token, Name, Key, Limit        string
	Nodes                              []string
	TimeoutMs, AttemptTimeoutMs, TTLMs time.Duration
	Amount                             int64  `json:",string"`
	Report                             *int64 `json:",string"`
	Fails                              bool
}

type reply map[string]any

var errWork = errors.New("the work failed")

type driver struct {
	client   *quorate.Client
	ending   chan command
	returned chan error
}

func (d *driver) perform(c command) (value quorate.Amount, err error) {
	var bounds quorate.Bounds
	if c.Limit != "" {
		bounds.Limits = []string{c.Limit}
	}
	switch c.Op {
	case "connect":
		timeout, attemptTimeout := c.TimeoutMs*time.Millisecond, c.AttemptTimeoutMs*time.Millisecond
		d.client, err = quorate.New(quorate.Config{Nodes: c.Nodes, Token: c.Token, Timeout: timeout, AttemptTimeout: attemptTimeout})
	case "add":
		added, err := d.client.Add(context.Background(), c.Name, c.Amount, &quorate.AddOptions{Bounds: bounds, Key: c.Key})
		return added.Value, err
	case "start":
		// The work sends nil once it has begun.
		go func() {
			options := &quorate.JobOptions{Bounds: bounds, TTL: c.TTLMs * time.Millisecond}
			d.returned <- d.client.WithHold(context.Background(), c.Name, c.Amount, options, d.work)
		}()
		err = <-d.returned
	case "finish":
		d.ending <- c
		if err = <-d.returned; errors.Is(err, errWork) {
			err = nil
		}
	}
	return "", err
}

func (d *driver) work(_ context.Context, job *quorate.Job) (err error) {
	d.returned <- nil
	ending := <-d.ending
	if ending.Report != nil {
		err = job.Report(*ending.Report)
	}
	if ending.Fails {
		return errWork
	}
	return err
}

func replyTo(value quorate.Amount, err error) reply {
	if err == nil {
		return reply{"outcome": "ok", "value": value}
	}
	log.Print(err)
	var failure *quorate.Error
	switch {
	case errors.Is(err, quorate.ErrOverLimit) && errors.As(err, &failure):
		rejected := reply{"outcome": "rejected", "code": failure.Code, "replayed": failure.Replayed, "retryAfter": nil}
		if failure.RetryAfter > 0 {
			rejected["retryAfter"] = failure.RetryAfter.Seconds()
		}
		return rejected
	case errors.Is(err, quorate.ErrNotCounted):
		return reply{"outcome": "not-counted"}
	case errors.Is(err, quorate.ErrMismatch):
		return reply{"outcome": "mismatch"}
	case errors.Is(err, quorate.ErrUnknown):
		return reply{"outcome": "unknown"}
	}
	panic(err)
}

func main() {
	d := &driver{ending: make(chan command), returned: make(chan error)}
	for input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); input.More(); {
		var c command
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(replyTo(d.perform(c))); err != nil {
			log.Fatal(err)
		}
	}
}
