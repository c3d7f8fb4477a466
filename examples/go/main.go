// This program sells seats without overselling: it holds them, takes the payment, and commits the hold.
// It is safe to run again with the same order, for example after a crash, while the hold is live or committed.
//
// Usage: go run . ORDER SEATS
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"quorate.example/quorate"
)

const (
	capacity  = 10
	seatPrice = 25
)

// charge stands in for a payment provider, which would also get the order as its idempotency key.
func charge(order string, amount int64) error { return nil }

func sell(ctx context.Context, client *quorate.Client, order string, seats int64) error {
	// If this process dies, the hold expires after its TTL, and the seats go back on sale.
	options := &quorate.HoldOptions{ID: order, TTL: 10 * time.Minute, Bounds: quorate.Bounds{Max: quorate.Int64(capacity)}}
	_, err := client.Hold(ctx, "concert:seats", seats, options)
	var failure *quorate.Error
	// An earlier run may have committed the hold and then crashed. The remaining steps are safe to repeat.
	isCommitted := errors.Is(err, quorate.ErrHoldEnded) && errors.As(err, &failure) && failure.HoldStatus == "committed"
	if err != nil && !isCommitted {
		return err
	}
	if err := charge(order, seats*seatPrice); err != nil {
		_, _ = client.Void(ctx, "concert:seats", order) // If this fails, the hold expires.
		return err
	}
	// The commit isn't forced, because seats must never be oversold.
	sold, err := client.Commit(ctx, "concert:seats", order, seats, nil)
	if err != nil {
		return err
	}
	revenue, err := client.Add(ctx, "concert:revenue", seats*seatPrice, &quorate.AddOptions{Key: order})
	if err != nil {
		return err
	}
	fmt.Printf("%s of %d seats sold, revenue %s\n", sold.Value, capacity, revenue.Value)
	return nil
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 || os.Args[1] == "" {
		log.Fatal("usage: go run . ORDER SEATS")
	}
	seats, err := strconv.ParseInt(os.Args[2], 10, 32)
	if err != nil || seats < 1 {
		log.Fatal("SEATS must be a positive integer")
	}
	config, err := quorate.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	config.Timeout = 30 * time.Second
	client, err := quorate.New(config)
	if err != nil {
		log.Fatal(err)
	}
	if err := sell(context.Background(), client, os.Args[1], seats); err != nil {
		log.Fatal(err)
	}
}
