package console

import (
	"bytes"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// A view is the input of a page's template.
type view struct {
	Title string
	Page  string // name of the page, for the menu
	User  string // login name; empty: nobody has logged in
	Admin bool
	// Servers says that there are servers behind the nodes.
	Servers bool
	// Local says that there are users with mail in a store.
	Local bool
	Token string // for forms
	Form  string // identifies the forms of this page, see Server.once
	// Return is set in the response to a form. It is the path of the page that takes the place of this
	// one in the browser's history, so that Back does not offer to send the form again.
	Return  string
	Notice  notice
	Warning forwardingWarning
	Data    any
	Now     time.Time

	refused refusedForm
}

// parsePages returns a template for each file in the directory pages. Each of them contains
// layout.html, which all pages share.
func parsePages() (map[string]*template.Template, error) {
	list, err := fs.Glob(files, "pages/*.html")
	if err != nil {
		return nil, err
	}
	pages := make(map[string]*template.Template)
	for _, file := range list {
		if file == "pages/layout.html" {
			continue
		}
		t, err := template.New("layout.html").Funcs(functions).ParseFS(files, "pages/layout.html", file)
		if err != nil {
			return nil, err
		}
		pages[strings.TrimSuffix(path.Base(file), ".html")] = t
	}
	return pages, nil
}

// render sends a page.
func (s *Server) render(w http.ResponseWriter, code int, page string, v view) {
	var out bytes.Buffer
	if err := s.pages[page].Execute(&out, v); err != nil {
		s.o.Log.Error().Err(err).Str("page", page).Msg("a page of the console has a fault")
		http.Error(w, "internal error", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(out.Bytes()) // the client may have gone
}

// failed is the title of pages that explain an error.
const failed = "This did not work"

// fail sends a page that only has an explanation.
func (s *Server) fail(w http.ResponseWriter, code int, text string) {
	s.render(w, code, "message", view{Title: failed, Data: text})
}

// functions are for the templates.
var functions = template.FuncMap{
	"size":        size,
	"number":      number[int],
	"count":       number[uint32],
	"big":         number[int64],
	"total":       number[uint64],
	"duration":    duration,
	"ago":         ago,
	"time":        moment,
	"clock":       clock,
	"bar":         newBar,
	"plural":      plural,
	"noun":        display.Noun[int64],
	"sentence":    sentence,
	"limits":      limitTexts,
	"seen":        seenQuota,
	"fingerprint": fingerprint,
	"reason":      admin.ExplainLoginRefusal,
	"details":     problemPage,
	"manual":      manualPage,
	"shell":       display.ShellWord,
	"change":      changeName,
	"anyAddress":  func(address string) bool { return address == filters.AnyAddress },
	"program":     programName,
	"allowed":     allowedProtocols,
	"seconds":     func(n float64) string { return ago(time.Duration(n * float64(time.Second))) },
	"enumerate":   display.Enumerate,
	"since":       func(t time.Time) string { return ago(time.Since(t)) },
	"join":        func(list []string) string { return strings.Join(list, ", ") },
}

// size formats a number of bytes for people, with three digits.
func size(n int64) string {
	if n < humanize.KiByte {
		return fmt.Sprint(n, " B")
	}
	return humanize.IBytesN(uint64(n), 3)
}

// number separates each three digits by a comma.
func number[N int | int64 | uint32 | uint64](n N) string { return humanize.Comma(int64(n)) }

// plural returns a number with its noun, such as "1 node" or "2,000 nodes".
func plural(n int, word string) string { return number(n) + " " + display.Noun(n, word) }

// duration formats a short time in milliseconds or seconds.
func duration(d time.Duration) string {
	switch {
	case d < 100*time.Millisecond:
		return strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', 2, 64) + " ms"
	case d < time.Second:
		return strconv.FormatInt(d.Milliseconds(), 10) + " ms"
	case d < 2*time.Minute:
		return strconv.FormatFloat(d.Seconds(), 'f', 1, 64) + " s"
	}
	return ago(d)
}

// ago formats a longer time in its largest unit.
func ago(d time.Duration) string { return status.Span(d) }

// moment returns an element with a time. The script shows it in the time zone of the browser.
func moment(t time.Time) template.HTML {
	if t.IsZero() {
		return "never"
	}
	t = t.UTC()
	return template.HTML(`<time datetime="` + t.Format(time.RFC3339) + `">` + t.Format("2006-01-02 15:04") + " UTC</time>")
}

// clock is like moment, but shows only the time of day, with seconds.
func clock(t time.Time) template.HTML {
	t = t.UTC()
	return template.HTML(`<time class="clock" datetime="` + t.Format(time.RFC3339) + `">` + t.Format(time.TimeOnly) + " UTC</time>")
}

// A bar shows a usage and its limit.
type bar struct {
	Percent int // at most 100; negative: no limit
	Level   string
}

// newBar returns the bar for a usage. A negative limit means no limit.
func newBar(usage, limit int64) bar {
	if limit < 0 {
		return bar{Percent: -1}
	}
	percent := 100
	if limit > usage {
		percent = int(float64(usage) / float64(limit) * 100)
	}
	level := "low"
	switch {
	case percent >= 95:
		level = "full"
	case percent >= 80:
		level = "high"
	}
	return bar{percent, level}
}

// limitTexts returns the limits on storage and messages as a form shows them. No limit is empty.
func limitTexts(l mailbox.QuotaLimits) [2]string {
	storage, messages := quota.FormatLimits(l)
	return [2]string{strings.TrimPrefix(storage, "none"), strings.TrimPrefix(messages, "none")}
}

// sentence ends a text with a full stop. It begins it with a capital, unless the first word is one of
// names, or looks like an address, a host or a setting.
func sentence(text string, names ...string) string {
	word, _, _ := strings.Cut(text, " ")
	word = strings.TrimRight(word, ",.:")
	if !strings.ContainsAny(word, "@./:_0123456789") && !slices.Contains(names, word) {
		first, n := utf8.DecodeRuneInString(text)
		text = string(unicode.ToUpper(first)) + text[n:]
	}
	if !strings.HasSuffix(text, ".") {
		text += "."
	}
	return text
}
