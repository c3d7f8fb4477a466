package quorate

// This file finds out which status the caller of a handler gets.

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"reflect"
	"sync/atomic"
	"time"
)

const (
	// A framework's error handler has until lateStatusTime after the end of the request's context to send a status, because
	// that context also ends when the caller hangs up. maxLateStatusTime is for a context that goes on.
	lateStatusTime    = time.Second
	maxLateStatusTime = 10 * time.Second
)

// serveRecorded runs the handler, and calls onStatus exactly once, as soon as the response's status is certain.
func serveRecorded(next http.Handler, w http.ResponseWriter, r *http.Request, onStatus func(int)) {
	s := &statusRecorder{ResponseWriter: w, ctx: r.Context(), onStatus: onStatus}
	hasPanicked := true
	defer func() {
		if hasPanicked {
			s.decide(http.StatusInternalServerError)
		}
	}()
	next.ServeHTTP(s, r)
	hasPanicked = false
	s.hasReturned.Store(true)
	switch status := int(s.status.Load()); {
	case s.isDecided.Load():
	case s.isLate():
		s.decide(http.StatusGatewayTimeout)
	case status != 0:
		s.decide(status)
	case isConnection(w):
		s.decide(http.StatusOK)
	default:
		// Under echo, a handler returns its error, and the status for it is written to s only after this function has returned.
		go s.awaitStatus()
	}
}

// A statusRecorder reports the status of a response, and passes everything on.
type statusRecorder struct {
	http.ResponseWriter
	ctx      context.Context
	onStatus func(int)
	// status is the first one that the handler has written.
	status                 atomic.Int32
	hasReturned, isDecided atomic.Bool
}

func (s *statusRecorder) decide(status int) {
	if s.isDecided.CompareAndSwap(false, true) {
		s.onStatus(status)
	}
}

func (s *statusRecorder) isLate() bool { return errors.Is(endOf(s.ctx), context.DeadlineExceeded) }

func (s *statusRecorder) awaitStatus() {
	if s.ctx.Done() != nil {
		sleep(s.ctx, maxLateStatusTime)
	}
	time.Sleep(lateStatusTime)
	s.decide(http.StatusOK)
}

func (s *statusRecorder) record(status int) {
	// An informational status is followed by the real one.
	if (status < 200 && status != http.StatusSwitchingProtocols) || !s.status.CompareAndSwap(0, int32(status)) {
		return
	}
	inner := innermost(s.ResponseWriter)
	_, canFlush := inner.(http.Flusher)
	_, hasDeadline := s.ctx.Deadline()
	switch {
	case s.isLate() && !isConnection(inner):
		s.decide(http.StatusGatewayTimeout)
	case hasDeadline && !canFlush && status != http.StatusSwitchingProtocols && !s.hasReturned.Load():
		// http.TimeoutHandler keeps the response until the handler returns, and replaces it if that is too late.
	default:
		s.decide(status)
	}
}

// isConnection reports whether w is the server's own writer, so that no layer can replace what is written to it. The only
// other writer of net/http is that of TimeoutHandler, which can't flush.
func isConnection(w http.ResponseWriter) bool {
	_, canFlush := w.(http.Flusher)
	kind := reflect.TypeOf(w)
	return canFlush && kind.Kind() == reflect.Pointer && kind.Elem().PkgPath() == "net/http"
}

func (s *statusRecorder) WriteHeader(status int) {
	s.ResponseWriter.WriteHeader(status)
	s.record(status)
}

func (s *statusRecorder) Write(data []byte) (int, error) {
	s.record(http.StatusOK)
	return s.ResponseWriter.Write(data)
}

func (s *statusRecorder) Flush() { _ = s.FlushError() }

// FlushError is for http.ResponseController.
func (s *statusRecorder) FlushError() error {
	for w := s.ResponseWriter; w != nil; w = unwrap(w) {
		switch w := w.(type) {
		case interface{ FlushError() error }:
			s.record(http.StatusOK)
			return w.FlushError()
		case http.Flusher:
			s.record(http.StatusOK)
			w.Flush()
			return nil
		}
	}
	return http.ErrNotSupported
}

func (s *statusRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	for w := s.ResponseWriter; w != nil; w = unwrap(w) {
		if hijacker, ok := w.(http.Hijacker); ok {
			connection, buffers, err := hijacker.Hijack()
			if err == nil {
				s.record(http.StatusSwitchingProtocols)
			}
			return connection, buffers, err
		}
	}
	return nil, nil, http.ErrNotSupported
}

// Unwrap is for http.ResponseController.
func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// unwrap does what http.ResponseController does, which Go 1.19 lacks. It returns nil if w doesn't say what it wraps.
func unwrap(w http.ResponseWriter) http.ResponseWriter {
	if wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter }); ok {
		return wrapper.Unwrap()
	}
	return nil
}

func innermost(w http.ResponseWriter) http.ResponseWriter {
	for inner := unwrap(w); inner != nil; inner = unwrap(w) {
		w = inner
	}
	return w
}
