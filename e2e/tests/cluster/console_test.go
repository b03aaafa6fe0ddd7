//go:build unix

package cluster

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestConsolesBehindOneAddress: in Chromium, the consoles of two nodes over PostgreSQL work behind a load
// balancer without sticky sessions. The steps are in e2e/browser.
func TestConsolesBehindOneAddress(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	t.Parallel()
	plan := e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, 2), Settings: e2e.OnPostgres(t)}
	var consoles []*url.URL
	for i := range plan.Spots {
		address := e2e.FreeOn(t, 1)
		consoles = append(consoles, &url.URL{Scheme: "http", Host: address})
		plan.Spots[i].Settings = node.Settings{"console": {"listen": address, "tls": false, "proxies": []string{"127.0.0.1/32"}}}
	}

	var pages, forms, files atomic.Int32 // each alternates, whatever else the browser loads
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		requests := &pages
		if r.In.Method == http.MethodPost {
			requests = &forms
		} else if strings.HasPrefix(r.In.URL.Path, "/static/") {
			requests = &files
		}
		r.SetURL(consoles[requests.Add(1)%2])
		r.SetXForwarded()
		r.Out.Host = r.In.Host
	}})
	defer balancer.Close()

	var nodes []e2e.ConsoleNode
	for _, n := range plan.Start(t) {
		nodes = append(nodes, e2e.ConsoleNode{Node: n, Console: balancer.Listener.Addr().String()})
	}
	e2e.UseConsole(t, "balanced.js", nodes...)
}
