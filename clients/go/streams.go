package quorate

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

const maxLineBytes = 1 << 20

// A stream is a response that is read line by line, for longer than a call's timeout.
type stream struct {
	// ctx is the caller's.
	ctx         context.Context
	contentType string
	// idleTimeout limits each wait for the node. The time that the caller spends on a line doesn't count.
	idleTimeout time.Duration

	node   *node
	body   io.Closer
	lines  *bufio.Scanner
	idle   *time.Timer
	cancel context.CancelFunc
}

// open makes one attempt. If the reply isOpen, the caller must close the stream.
func (s *stream) open(ctx context.Context, n *node, r *request, timeout time.Duration) reply {
	// A stream can take long to start, so only a cheap request can tell in time that the node is frozen.
	if probe := n.exchange(ctx, &request{method: http.MethodGet, path: "/livez"}, timeout); probe.err != nil {
		return probe
	}
	streaming, cancel := context.WithCancel(s.ctx)
	idle := time.AfterFunc(s.idleTimeout, cancel)
	defer idle.Stop()
	got := n.roundTrip(streaming, r, s.contentType+", application/json;q=0.5", func(response *http.Response, got *reply) {
		got.isOpen = got.status == http.StatusOK && strings.HasPrefix(response.Header.Get("Content-Type"), s.contentType)
		if !got.isOpen {
			readWhole(response, got)
			return
		}
		s.node, s.body, s.lines, s.idle, s.cancel = n, response.Body, bufio.NewScanner(response.Body), idle, cancel
		s.lines.Buffer(nil, maxLineBytes)
		s.lines.Split(wholeLines)
	})
	if !got.isOpen {
		cancel()
	}
	return got
}

// wholeLines drops a last line that was cut off.
func wholeLines(data []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(data, false) }

// next returns the next line, which is valid until the next call, or io.EOF.
func (s *stream) next() ([]byte, error) {
	s.idle.Reset(s.idleTimeout)
	defer s.idle.Stop()
	if s.lines.Scan() {
		return s.lines.Bytes(), nil
	}
	if err := s.lines.Err(); err != nil {
		return nil, err
	}
	return nil, io.EOF
}

func (s *stream) close() {
	s.cancel()
	s.body.Close()
}
