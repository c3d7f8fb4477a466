package quorate

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// watchIdleTimeout is how long a watch may get nothing, not even a heartbeat, before it moves to another node.
const watchIdleTimeout = 30 * time.Second

// Watch calls visit with a counter's value, and then with every change. It skips rapid changes, so a slow visit gets the
// latest value. It moves to another node if one fails, and never goes back to an earlier state.
//
// It returns the first error of visit, the error of ctx, or an [*Error] if no node has responded for the client's timeout.
func (c *Client) Watch(ctx context.Context, name string, visit func(Amount) error) error {
	w := &watch{client: c, name: name, route: "value", visit: func(stock Stock) error { return visit(stock.Value) }}
	return w.run(ctx)
}

// WatchAvailable is like [Client.Watch], but also calls visit when a hold is placed, ends or expires.
func (c *Client) WatchAvailable(ctx context.Context, name string, visit func(Stock) error) error {
	return (&watch{client: c, name: name, route: "available", visit: visit}).run(ctx)
}

type watch struct {
	client      *Client
	name, route string
	visit       func(Stock) error
	// last is what visit got last. It is zero before the first call.
	last snapshot
}

type snapshot struct {
	Stock
	// Slot orders the counter's states.
	Slot string
}

func (w *watch) run(ctx context.Context) error {
	c := w.client
	for lostAt := time.Now(); ; sleep(ctx, firstBackoff) {
		s := &stream{ctx: ctx, contentType: "text/event-stream", idleTimeout: watchIdleTimeout}
		_, err := c.send(ctx, readRequest(w.name, w.route), s)
		hasReceived := false
		if err == nil {
			hasReceived, err = w.follow(ctx, s)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return err
		case hasReceived:
			lostAt = time.Now()
		case time.Since(lostAt) >= c.config.Timeout:
			return &Error{Code: "no-response", Detail: fmt.Sprintf("%s ended the watch without a value", s.node.url), isOutage: true}
		}
		c.leave(s.node)
	}
}

// follow passes on the states from one node, until that has no more.
func (w *watch) follow(ctx context.Context, s *stream) (hasReceived bool, err error) {
	newest := make(chan snapshot, 1)
	go readStates(s, newest)
	defer func() {
		s.cancel()
		for range newest {
		}
		s.close()
	}()
	for event := range newest {
		hasReceived = true
		current := event
		// The node may be behind. But an expiry takes no new slot either, and slots start over after a restore.
		if event.Slot <= w.last.Slot && event != w.last {
			if current, err = fetch[snapshot](ctx, w.client, readRequest(w.name, "consistent_value")); err != nil {
				return true, err
			}
			if w.route == "value" {
				current.Stock = Stock{Value: current.Value}
			}
		}
		hasChanged := current.Stock != w.last.Stock
		if w.last = current; hasChanged && ctx.Err() == nil {
			err = w.visit(current.Stock)
		}
		// The node sends only what differs from its previous event, so it wouldn't report a return to that.
		if err != nil || current.Stock != event.Stock {
			break
		}
	}
	return hasReceived, err
}

// readStates reads server-sent events ahead, and keeps only the latest state in newest. Only a state has an ID.
func readStates(s *stream, newest chan snapshot) {
	defer close(newest)
	var slot, data string
	for line, err := s.next(); err == nil; line, err = s.next() {
		field, value, _ := strings.Cut(string(line), ":")
		switch value = strings.TrimPrefix(value, " "); {
		case field == "id":
			slot = value
		case field == "data":
			data = value
		case field == "event" && value == "error":
			return
		case len(line) == 0 && slot != "":
			event := snapshot{Stock{Value: Amount(data)}, slot}
			if strings.HasPrefix(data, "{") && json.Unmarshal([]byte(data), &event.Stock) != nil {
				return
			}
			select {
			case <-newest:
			default:
			}
			newest <- event
			slot = ""
		}
	}
}
