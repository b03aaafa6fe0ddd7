package signin

import (
	"context"
	_ "embed"
	"html/template"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"
)

const (
	headerTimeout = 30 * time.Second
	// closeTimeout is the time to send the last page. Browsers also open connections that they never
	// use, which would delay the end for longer.
	closeTimeout = time.Second
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// A page has the values for page.html.
type page struct {
	Title, Problem, Advice string
}

// A receiver is the web server to which the provider redirects the browser. The browser gets its
// page only after report, so that the page can tell whether the sign-in has worked.
type receiver struct {
	port      int
	responses chan url.Values // has the first response with the right state

	state    string
	server   http.Server
	serving  sync.WaitGroup
	reported chan struct{} // closed when result is set
	result   error
}

// listen starts a receiver. The caller must call report, and then close.
func listen(host string, port int, state string) (*receiver, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	r := &receiver{
		port:      listener.Addr().(*net.TCPAddr).Port,
		responses: make(chan url.Values, 1),
		state:     state,
		reported:  make(chan struct{}),
	}
	r.server.Handler = r
	r.server.ReadHeaderTimeout = headerTimeout
	r.serving.Go(func() { _ = r.server.Serve(listener) })
	if host == "localhost" { // browsers try IPv6 first, if the machine has it
		second, err := net.Listen("tcp", net.JoinHostPort("::1", strconv.Itoa(r.port)))
		if err == nil {
			r.serving.Go(func() { _ = r.server.Serve(second) })
		}
	}
	return r, nil
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	response := request.URL.Query()
	err := checkResponse(response, r.state)
	if err != nil {
		const advice = "Open the address that the terminal shows."
		show(w, http.StatusBadRequest, page{Title: "Not signed in", Problem: err.Error(), Advice: advice})
		return
	}
	select {
	case r.responses <- response:
	default: // the page was reloaded
	}
	<-r.reported
	if r.result != nil {
		show(w, http.StatusOK, page{Title: "The sign-in has failed", Problem: r.result.Error(), Advice: Remedy(r.result)})
		return
	}
	show(w, http.StatusOK, page{Title: "Signed in", Advice: "The mail server has accepted the sign-in."})
}

func show(w http.ResponseWriter, status int, p page) {
	header := w.Header()
	header.Set("Content-Type", "text/html; charset=utf-8")
	header.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	header.Set("Cache-Control", "no-store") // the URL has the code
	header.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_ = pageTemplate.Execute(w, p) // fails only if the browser has gone
}

// report lets the waiting browser show the result of the sign-in.
func (r *receiver) report(result error) {
	r.result = result
	close(r.reported)
}

func (r *receiver) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = r.server.Shutdown(ctx)
	_ = r.server.Close()
	r.serving.Wait()
}
