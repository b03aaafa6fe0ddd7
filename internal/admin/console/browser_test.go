package console

import (
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"
)

// A browser uses the console as a person does: it follows links, and submits the forms of the page
// that it shows.
type browser struct {
	t       *testing.T
	server  http.Handler
	jar     http.CookieJar
	address string // of the browser
	header  http.Header

	at     *url.URL
	status int
	page   *html.Node
	text   string // of the page, as people read it
	raw    string // the page itself
	sent   http.Header
}

func newBrowser(t *testing.T, server http.Handler) *browser {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &browser{t: t, server: server, jar: jar, address: "192.168.1.9", at: &url.URL{Scheme: "https", Host: "mail.example.org", Path: "/"}, header: http.Header{}}
}

// get opens the page with this path.
func (b *browser) get(path string) *browser {
	b.t.Helper()
	return b.send(http.MethodGet, path, nil)
}

// send sends a request, and follows a redirection.
func (b *browser) send(method, path string, form url.Values) *browser {
	b.t.Helper()
	target, err := b.at.Parse(path)
	if err != nil {
		b.t.Fatal(err)
	}
	r := httptest.NewRequest(method, target.String(), strings.NewReader(form.Encode()))
	r.RemoteAddr = b.address + ":40000"
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	maps.Copy(r.Header, b.header)
	for _, c := range b.jar.Cookies(target) {
		r.AddCookie(c)
	}
	w := httptest.NewRecorder()
	b.server.ServeHTTP(w, r)
	answer := w.Result()
	b.jar.SetCookies(target, answer.Cookies())
	if to := answer.Header.Get("Location"); to != "" {
		return b.get(to)
	}
	raw, err := io.ReadAll(answer.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	b.at, b.status, b.sent, b.raw = target, answer.StatusCode, answer.Header, string(raw)
	if b.page, err = html.Parse(strings.NewReader(b.raw)); err != nil {
		b.t.Fatal(err)
	}
	b.text = textOf(b.page)
	return b
}

// press fills in the form that has a button with this text, and presses the button. The name of a
// field comes before its value.
func (b *browser) press(button string, fields ...string) *browser {
	b.t.Helper()
	for form := range b.page.Descendants() {
		if form.Data != "form" {
			continue
		}
		values := url.Values{}
		found := false
		for n := range form.Descendants() {
			switch {
			case n.Data == "input" && attribute(n, "name") == "folder":
				values.Add(attribute(n, "name"), attribute(n, "value"))
			case n.Data == "input" && attribute(n, "name") == "administrator" && !hasAttribute(n, "checked"):
			case n.Data == "input":
				values.Set(attribute(n, "name"), attribute(n, "value"))
			case n.Data == "button" && !found && textOf(n) == button:
				found = true
				if name := attribute(n, "name"); name != "" {
					values.Set(name, attribute(n, "value"))
				}
			}
		}
		if !found {
			continue
		}
		for i := 0; i < len(fields); i += 2 {
			values.Set(fields[i], fields[i+1])
		}
		return b.send(http.MethodPost, attribute(form, "action"), values)
	}
	b.t.Fatalf("no button %q on the page %s:\n%s", button, b.at, b.text)
	return nil
}

// sees checks that the page contains all these texts.
func (b *browser) sees(texts ...string) *browser {
	b.t.Helper()
	for _, text := range texts {
		if !strings.Contains(b.text, text) {
			b.t.Errorf("%s: %q is missing on the page (status %d):\n%s", b.at, text, b.status, b.text)
		}
	}
	return b
}

// misses checks that the page contains none of these texts.
func (b *browser) misses(texts ...string) *browser {
	b.t.Helper()
	for _, text := range texts {
		if strings.Contains(b.text, text) {
			b.t.Errorf("%s: the page has %q:\n%s", b.at, text, b.text)
		}
	}
	return b
}

// find returns the first part of the page that matches a regular expression.
func (b *browser) find(pattern string) string {
	b.t.Helper()
	found := regexp.MustCompile(pattern).FindString(b.raw)
	if found == "" {
		b.t.Fatalf("%s: the page has no %s:\n%s", b.at, pattern, b.text)
	}
	return found
}

// has checks the status of the page.
func (b *browser) has(status int) *browser {
	b.t.Helper()
	if b.status != status {
		b.t.Errorf("%s: status %d, want %d:\n%s", b.at, b.status, status, b.text)
	}
	return b
}

func (b *browser) logIn(user, password string) *browser {
	b.t.Helper()
	return b.get("/login").press("Log in", "user", user, "password", password)
}

func hasAttribute(n *html.Node, name string) bool {
	return slices.ContainsFunc(n.Attr, func(a html.Attribute) bool { return a.Key == name })
}

func attribute(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

// textOf returns the text in n, with single spaces.
func textOf(n *html.Node) string {
	var words []string
	for part := range n.Descendants() {
		if part.Type == html.TextNode {
			words = append(words, strings.Fields(part.Data)...)
		}
	}
	return strings.Join(words, " ")
}
