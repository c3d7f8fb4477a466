// The driver for the Go client. See ../../README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"math/big"
	"os"
	"sync"
	"time"

	"quorate.example/quorate"
)

type command struct {
	Op, Token, Name, Key, Limit, Prefix, ID, Plan string
	Nodes, Names                                  []string
	TimeoutMs, AttemptTimeoutMs, TTLMs            time.Duration
	Amount, Value                                 int64  `json:",string"`
	Report, Min, Max                              *int64 `json:",string"`
	Until                                         quorate.Amount
	Fails                                         bool
	Counters, Commands                            []command
}

func (c command) bounds() quorate.Bounds {
	bounds := quorate.Bounds{Min: c.Min, Max: c.Max}
	if c.Limit != "" {
		bounds.Limits = []string{c.Limit}
	}
	return bounds
}

type reply map[string]any

var (
	ctx     = context.Background()
	errWork = errors.New("the work failed")
	errSeen = errors.New("the watch has seen its value")
)

type driver struct {
	client *quorate.Client
	// These belong to the latest job.
	job      *quorate.Job
	ending   chan command
	returned chan error
}

func (d *driver) perform(c command) reply {
	for _, group := range []func(command) (reply, error){d.lifecycle, d.write, d.read, d.many} {
		if fields, err := group(c); fields != nil {
			return replyTo(fields, err)
		}
	}
	panic("unknown command " + c.Op)
}

func (d *driver) lifecycle(c command) (_ reply, err error) {
	switch c.Op {
	case "connect":
		timeout, attemptTimeout := c.TimeoutMs*time.Millisecond, c.AttemptTimeoutMs*time.Millisecond
		d.client, err = quorate.New(quorate.Config{Nodes: c.Nodes, Token: c.Token, Timeout: timeout, AttemptTimeout: attemptTimeout})
	case "start":
		err = d.start(c)
	case "report":
		err = d.job.Report(c.Amount)
	case "finish":
		d.ending <- c
		if err = <-d.returned; errors.Is(err, errWork) {
			err = nil
		}
	case "close":
		// The server's shutdown has used up the grace period.
		grace, cancel := context.WithTimeout(ctx, 0)
		defer cancel()
		if err := d.client.Close(grace); err != nil {
			log.Print(err)
		}
	default:
		return nil, nil
	}
	return reply{}, err
}

func (d *driver) start(c command) error {
	client, ending, returned := d.client, make(chan command), make(chan error)
	d.ending, d.returned = ending, returned
	go func() {
		options := &quorate.JobOptions{Bounds: c.bounds(), TTL: c.TTLMs * time.Millisecond}
		returned <- client.WithHold(ctx, c.Name, c.Amount, options, func(_ context.Context, job *quorate.Job) error {
			d.job = job
			returned <- nil
			end := <-ending
			if end.Report != nil {
				_ = job.Report(*end.Report) // It fails after "close".
			}
			if end.Fails {
				return errWork
			}
			return nil
		})
	}()
	return <-returned
}

func (d *driver) write(c command) (_ reply, err error) {
	switch c.Op {
	case "add":
		added, err := d.client.Add(ctx, c.Name, c.Amount, &quorate.AddOptions{Bounds: c.bounds(), Key: c.Key})
		return reply{"value": added.Value}, err
	case "set":
		_, err = d.client.Set(ctx, c.Name, c.Value, nil)
	case "delete":
		_, err = d.client.Delete(ctx, c.Name, nil)
	case "hold":
		_, err = d.client.Hold(ctx, c.Name, c.Amount, &quorate.HoldOptions{Bounds: c.bounds(), ID: c.ID, TTL: c.TTLMs * time.Millisecond})
	case "setPlan":
		subscription := quorate.Subscription{Terms: quorate.Terms{Plan: c.Plan}}
		plan, err := d.client.SetPlan(ctx, c.Name, subscription, &quorate.PlanOptions{Key: c.Key})
		return reply{"replayed": plan.Replayed}, err
	case "block":
		_, err = d.client.SetOverride(ctx, c.Name, c.ID, quorate.Override{Blocked: true}, nil)
	case "unblock":
		_, err = d.client.EndOverride(ctx, c.Name, c.ID, nil)
	case "grant":
		_, err = d.client.GrantCredits(ctx, c.Name, c.ID, c.Amount, &quorate.GrantOptions{Expires: quorate.PeriodEnd})
	default:
		return nil, nil
	}
	return reply{}, err
}

func (d *driver) read(c command) (reply, error) {
	switch c.Op {
	case "get":
		value, err := d.client.ConsistentValue(ctx, c.Name)
		return reply{"value": value}, err
	case "available":
		stock, err := d.client.Available(ctx, c.Name)
		return reply{"value": stock.Available}, err
	case "sum":
		total, err := d.client.Sum(ctx, c.Prefix)
		return reply{"value": total.Sum}, err
	case "list":
		names := []string{}
		err := d.client.List(ctx, &quorate.ListOptions{Prefix: c.Prefix}, func(counter quorate.Counter) error {
			names = append(names, counter.Name)
			return nil
		})
		return reply{"names": names}, err
	case "usage":
		usage, err := d.client.Usage(ctx, c.Name)
		used := new(big.Int)
		for _, period := range usage.Periods {
			used.Add(used, period.Used.BigInt())
		}
		return reply{"value": used.String()}, err
	case "watch":
		err := d.client.Watch(ctx, c.Name, func(value quorate.Amount) error {
			if value == c.Until {
				return errSeen
			}
			return nil
		})
		if err == errSeen {
			err = nil
		}
		return reply{}, err
	}
	return nil, nil
}

func (d *driver) many(c command) (reply, error) {
	replies := []reply{}
	switch c.Op {
	case "addAll":
		var charges []quorate.Charge
		for _, one := range c.Counters {
			charges = append(charges, quorate.Charge{Name: one.Name, Amount: one.Amount, Bounds: one.bounds()})
		}
		_, err := d.client.AddAll(ctx, charges, &quorate.AddAllOptions{Key: c.Key})
		return reply{}, err
	case "addMany":
		var additions []quorate.Addition
		for _, one := range c.Counters {
			additions = append(additions, quorate.Addition{Name: one.Name, Amount: one.Amount, Bounds: one.bounds(), Key: one.Key})
		}
		for _, result := range d.client.AddMany(ctx, additions) {
			replies = append(replies, replyTo(reply{"value": result.Value}, result.Err))
		}
	case "getMany":
		for _, result := range d.client.GetMany(ctx, c.Names) {
			replies = append(replies, replyTo(reply{"value": result.Value}, result.Err))
		}
	case "together":
		replies = make([]reply, len(c.Commands))
		var group sync.WaitGroup
		for i := range c.Commands {
			group.Add(1)
			go func(i int) {
				defer group.Done()
				replies[i] = d.perform(c.Commands[i])
			}(i)
		}
		group.Wait()
	default:
		return nil, nil
	}
	return reply{"replies": replies}, nil
}

func replyTo(fields reply, err error) reply {
	if err == nil {
		fields["outcome"] = "ok"
		return fields
	}
	log.Print(err)
	var failure *quorate.Error
	switch {
	case !errors.As(err, &failure):
		panic(err)
	case errors.Is(err, quorate.ErrOverLimit):
		rejected := reply{"outcome": "rejected", "code": failure.Code, "replayed": failure.Replayed, "retryAfter": nil}
		if failure.RetryAfter > 0 {
			rejected["retryAfter"] = failure.RetryAfter.Seconds()
		}
		return rejected
	case errors.Is(err, quorate.ErrContention):
		return reply{"outcome": "contention"}
	case errors.Is(err, quorate.ErrMismatch):
		return reply{"outcome": "mismatch"}
	case errors.Is(err, quorate.ErrUnknown):
		return reply{"outcome": "unknown", "key": failure.Key}
	}
	return reply{"outcome": "not-counted"}
}

func main() {
	d := &driver{}
	for input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); input.More(); {
		var c command
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(d.perform(c)); err != nil {
			log.Fatal(err)
		}
	}
}
