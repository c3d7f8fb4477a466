package quorate

// This file decides what a response means for its call.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// maxSDKWait is the longest Retry-After that the SDKs of OpenAI and Anthropic wait for.
const maxSDKWait = time.Minute

// judge returns a retry, or the error that ends the call, or neither after a success.
func (k *call) judge(node string, got reply) (*retry, *Error) {
	k.inDoubt = k.inDoubt || got.wasResent
	if got.err != nil {
		return &retry{
			code:            "no-response",
			reason:          fmt.Sprintf("%s did not respond: %v", node, got.err),
			mayApply:        got.wasSent,
			isMisconfigured: got.hasBadTLS,
			hasTimedOut:     got.hasTimedOut,
		}, nil
	}
	if got.isOpen || (got.status == http.StatusOK && (k.key == "" || got.outcome != "") && k.decode(got.body)) {
		k.header = got.header
		return nil, nil
	}
	var p problem
	if json.Unmarshal(got.body, &p) != nil || p.Detail == "" {
		p.Detail = fmt.Sprintf("%.200s", strings.TrimSpace(string(got.body)))
	}
	if got.header.Get("Quorate-Error") == "" || got.status >= 500 || got.status == http.StatusRequestTimeout {
		return retryOf(got, fmt.Sprintf("%s returned %d: %s", node, got.status, p.Detail)), nil
	}
	return nil, k.finalError(got, p)
}

// decode reports whether body is a node's whole response.
func (k *call) decode(body []byte) bool {
	proof := k.proof
	if proof == "" {
		proof = `"name"`
	}
	_, isStream := k.result.(*stream)
	return !isStream && bytes.Contains(body, []byte(proof)) && json.Unmarshal(body, k.result) == nil
}

// A problem is the body of a node's error.
type problem struct {
	Detail, Name string
	// MaxRetention is set if the node rejects an Idempotency-TTL as too long.
	MaxRetention string
	// Reason is more specific than the one code that the endpoint for gateways has for all rejections.
	Reason string
}

func retryOf(got reply, reason string) *retry {
	status, header := got.status, got.header
	code := header.Get("Quorate-Error")
	if code == "" {
		// A proxy can send any status for a request that it has forwarded.
		return &retry{code: "bad-response", reason: reason, mayApply: true, isMisconfigured: status < 500}
	}
	// The endpoint for gateways has no 520, so its 503 can stand for one.
	isUntried := (status == http.StatusServiceUnavailable || status == http.StatusRequestTimeout) && code != "limit-unavailable"
	if cause := header.Get("Quorate-Cause"); cause != "" {
		code = cause
	}
	failure := &retry{code: code, reason: reason, mayApply: !isUntried, isMisconfigured: code == "plan-unknown"}
	if header.Get("Quorate-Overloaded") != "" {
		if failure.wait = retryAfter(header); failure.wait == 0 {
			failure.wait = time.Second
		}
	}
	return failure
}

// finalError returns the error for a node's 4xx.
func (k *call) finalError(got reply, p problem) *Error {
	header, outcome := got.header, got.outcome
	code := header.Get("Quorate-Error")
	err := &Error{Code: code, Detail: p.Detail, Status: got.status, Key: k.key, HoldStatus: header.Get("Hold-Status")}
	switch {
	case k.key == "":
	case code == "hold-ended":
		err.outcome = ErrHoldEnded
	case code == "key-reused" || code == "hold-mismatch" || code == "grant-mismatch":
		err.outcome = ErrMismatch
	case outcome == "refused" || code == "rate-limited" || code == "request-aborted":
		describeRejection(err, header, p)
		// A stored rejection doesn't say whether contention was its cause, and a new key finds out.
		if k.isAllOrNothing && !k.mayRepeat && err.Replayed && err.outcome == ErrOverLimit {
			err.Code, err.outcome = "contention", ErrContention
		}
		if k.inDoubt && k.forgetsRejection {
			unknown := k.undecided(code, "a retry was rejected: "+p.Detail)
			unknown.Status, unknown.rejection = err.Status, err
			return unknown
		}
	case outcome == "not-counted" && !k.inDoubt:
		err.outcome = ErrNotCounted
	default:
		err = k.undecided(code, p.Detail)
		err.Status = got.status
	}
	err.maxRetention, _ = time.ParseDuration(p.MaxRetention)
	return err
}

func describeRejection(err *Error, header headers, p problem) {
	err.outcome, err.Name = ErrNotCounted, p.Name
	switch err.Code {
	case "out-of-bounds", "quota-exceeded", "no-plan", "blocked", "rate-limited":
		err.outcome = ErrOverLimit
	case "contention", "request-aborted":
		err.outcome = ErrContention
	}
	if p.Reason != "" {
		err.Code = p.Reason
	}
	err.RetryAfter, err.Replayed = retryAfter(header), header.Get("Idempotent-Replayed") != ""
	err.Header = rateLimitHeader(header)
	// Keeps the SDKs of OpenAI and Anthropic from retrying, unless a short wait or a new key may help.
	if err.RetryAfter > maxSDKWait || (err.RetryAfter == 0 && !err.Replayed && err.outcome != ErrContention) {
		err.Header.Set("X-Should-Retry", "false")
	}
}

// undecided returns the error for a call that no counter has decided, and that says nothing about earlier calls.
func (k *call) undecided(code, reason string) *Error {
	err := &Error{Code: code, Detail: reason, Key: k.key, RepeatBy: k.repeatBy}
	switch {
	case k.key == "":
	case k.inDoubt || k.mayRepeat:
		err.outcome, err.Detail = ErrUnknown, "the write may or may not be applied: "+reason
	default:
		err.outcome = ErrNotCounted
	}
	return err
}

func rateLimitHeader(from headers) http.Header {
	header := http.Header{}
	for _, name := range []string{"RateLimit", "RateLimit-Policy", "Retry-After"} {
		if value := from.Get(name); value != "" {
			header.Set(name, value)
		}
	}
	return header
}

func retryAfter(header headers) time.Duration {
	seconds, _ := strconv.ParseUint(header.Get("Retry-After"), 10, 32)
	return time.Duration(seconds) * time.Second
}
