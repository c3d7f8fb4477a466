// The Go applications for the billing table. See ../README.md. The argument chooses the framework.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/go-chi/chi"
	chimiddleware "github.com/go-chi/chi/middleware"
	"github.com/labstack/echo"
	"quorate.example/quorate"
)

const timeout = 2 * time.Second

type middleware = func(http.Handler) http.Handler

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func waitAtGate(ctx context.Context, r *http.Request) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, r.Header.Get("Gate"), nil)
	check(err)
	if response, err := http.DefaultClient.Do(request); err == nil {
		response.Body.Close()
	}
}

func sendPiece(w http.ResponseWriter) {
	fmt.Fprintln(w, "piece")
	w.(http.Flusher).Flush()
}

func takeOver(w http.ResponseWriter, head string) {
	connection, buffers, err := w.(http.Hijacker).Hijack()
	check(err)
	defer connection.Close()
	fmt.Fprintf(connection, "HTTP/1.1 %s\r\n\r\n", head)
	_, _ = buffers.ReadByte() // It returns when the caller hangs up.
}

// serve returns the status that is still to be sent, or 0.
func serve(w http.ResponseWriter, r *http.Request) int {
	status, _ := strconv.Atoi(path.Base(r.URL.Path))
	switch strings.TrimRight(r.URL.Path, "0123456789") {
	case "/throw":
		panic("the handler failed")
	case "/items":
		http.Redirect(w, r, "/items/", http.StatusTemporaryRedirect)
	case "/items/":
		// It writes nothing, which is a 200.
	case "/stream":
		for ; r.Context().Err() == nil; time.Sleep(50 * time.Millisecond) {
			sendPiece(w)
		}
	case "/broken":
		sendPiece(w)
		waitAtGate(context.Background(), r)
		panic(http.ErrAbortHandler)
	case "/gated/":
		waitAtGate(context.Background(), r)
	case "/hints/":
		w.WriteHeader(http.StatusEarlyHints)
	case "/background":
		sendPiece(w)
		time.Sleep(time.Hour)
	case "/socket":
		takeOver(w, "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket")
	case "/socket/refused":
		return http.StatusForbidden
	case "/hijack":
		takeOver(w, "200 OK")
	case "/timeout":
		waitAtGate(context.Background(), r)
		return http.StatusOK
	}
	return status
}

var handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	if status := serve(w, r); status != 0 {
		w.WriteHeader(status)
	}
})

// withTimeout uses http.TimeoutHandler for one route only, because it supports neither streams nor hijacking.
func withTimeout(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.Handle("/timeout", http.TimeoutHandler(next, timeout, ""))
	return mux
}

// An unwrapper hides every optional interface of its writer.
type unwrapper struct{ http.ResponseWriter }

func (u unwrapper) Unwrap() http.ResponseWriter { return u.ResponseWriter }

func withUnwrapper(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(unwrapper{w}, r) })
}

func withChi(billed middleware) http.Handler {
	router := chi.NewRouter()
	router.Use(chimiddleware.Logger, chimiddleware.Recoverer)
	router.With(billed).Handle("/*", handler)
	router.With(chimiddleware.Timeout(timeout), billed).Get("/timeout", func(_ http.ResponseWriter, r *http.Request) {
		waitAtGate(r.Context(), r)
	})
	return router
}

// withEcho returns its errors, as echo's handlers do, so that their status is written after the middleware has returned.
func withEcho(billed middleware) http.Handler {
	e := echo.New()
	e.Use(echo.WrapMiddleware(billed))
	e.Any("/*", func(c echo.Context) error {
		switch status := serve(c.Response(), c.Request()); {
		case status == http.StatusInternalServerError:
			return errors.New("the handler failed")
		case status >= 400:
			return echo.NewHTTPError(status)
		case status != 0:
			return c.NoContent(status)
		}
		return nil
	})
	return withTimeout(e)
}

var frameworks = map[string]func(billed middleware) http.Handler{
	"plain":  func(billed middleware) http.Handler { return withTimeout(billed(handler)) },
	"unwrap": func(billed middleware) http.Handler { return withTimeout(withUnwrapper(billed(handler))) },
	"chi":    withChi,
	"echo":   withEcho,
}

func main() {
	config, err := quorate.ConfigFromEnv()
	check(err)
	config.Timeout = time.Minute
	client, err := quorate.New(config)
	check(err)
	options := quorate.MiddlewareOptions{Name: func(r *http.Request) string { return r.Header.Get("Customer") }, ChargeOnSuccess: true}
	if os.Getenv("BILLABLE") == "misses" {
		options.Billable = func(status int, r *http.Request) bool {
			return status == http.StatusNotFound && r.Header.Get("Bill-Misses") != ""
		}
	}
	server := &http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), Handler: frameworks[os.Args[1]](client.Middleware(options))}
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() { log.Print(server.ListenAndServe()) }()
	<-stopping.Done()
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = server.Shutdown(grace)
	check(client.Close(grace))
}
