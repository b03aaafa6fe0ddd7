package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/nginx"
)

// data has all figures by table, server and name, for programs.
const data = "docs/performance.json"

// A section is a part of the figures that can be measured and published alone.
type section struct {
	name   string
	scenes []scene
}

// sections returns the measurements for docs/internals/performance.md: with the fastest of the other servers.
// The large mailbox has the given number of messages.
func sections(imapd string, messages int) []section {
	all := []section{
		{"own-store", ownStore(imapd)},
		{"cost", withAndWithoutTLS(proxyCost(imapd))},
		{"site", withAndWithoutTLS(siteCost(imapd))},
		{"people", people(imapd, realisticUsers)},
		{"distance", withAndWithoutTLS(distance(imapd))},
		{"relay", relayMode(imapd, relayUsers)},
		{"latency", notificationLatency(imapd)},
		{"large", large(imapd, messages)},
		{"large-postgres", largePostgres(imapd, messages)},
		{"large-proxy", largeProxy(imapd, messages)},
		{"everyday", everyday(imapd)},
		{"pop3", pop3Sessions(imapd)},
		{"disk", disk(imapd)},
		{"sieve", sieveCost(imapd)},
		{"downloads", downloads(imapd)},
		{"nodes", nodes(imapd)},
		{"deliveries", deliveries(imapd)},
		{"mix", slices.Concat(mix(imapd, "mix", 10_000, 7040, 1, false), mix(imapd, "half_mix", 10_000, 3520, 1, false))},
		{"storm", storm(imapd, 5000)},
		{"helping", helping(imapd)},
		{"watching", watching(imapd)},
	}
	for _, s := range all {
		for i := range s.scenes {
			s.scenes[i].peers = slices.DeleteFunc(s.scenes[i].peers, isDovecotVariant)
		}
	}
	return all
}

// plaintextSuffix ends the name of a table that is measured without TLS to the backend.
const plaintextSuffix = "-plaintext"

// withAndWithoutTLS adds to each scene a copy without TLS to the backend, for a table of its own.
func withAndWithoutTLS(scenes []scene) (both []scene) {
	isDirect := func(p peer) bool { return p.name == direct.name }
	for _, s := range scenes {
		plaintext := s
		plaintext.table += plaintextSuffix
		plaintext.tls = false
		plaintext.peers = slices.DeleteFunc(slices.Clone(s.peers), isDirect) // clients still use TLS
		both = append(both, s, plaintext)
	}
	return both
}

// isDovecotVariant reports whether p is Dovecot in a special setup, such as "Dovecot, hibernating".
func isDovecotVariant(p peer) bool {
	return strings.HasPrefix(p.name, "Dovecot") && p.name != "Dovecot" && p.name != dovecotProxy
}

func scenesOf(list []section) (scenes []scene) {
	for _, s := range list {
		scenes = append(scenes, s.scenes...)
	}
	return scenes
}

// tablesOf returns the names of the tables, in the order of their appearance.
func tablesOf(scenes []scene) (names []string) {
	for _, s := range scenes {
		if !slices.Contains(names, s.table) {
			names = append(names, s.table)
		}
	}
	return names
}

// A measured says what was measured, where and when.
type measured struct {
	Starling, Dovecot, Nginx string // versions
	Machine, Date            string
}

func (m measured) text() string {
	return fmt.Sprintf("Measured on %s: %s, Dovecot %s, nginx %s.\nMachine: %s.", m.Date, m.Starling, m.Dovecot, m.Nginx, m.Machine)
}

func describe(ctx context.Context, imapd string) (m measured, err error) {
	version, err := exec.CommandContext(ctx, imapd, "version").Output()
	if err != nil {
		return m, fmt.Errorf("%s version: %w", imapd, err)
	}
	m.Dovecot, err = dovecot.Version()
	if err != nil {
		return m, err
	}
	m.Nginx, err = nginx.Version()
	if err != nil {
		return m, err
	}
	cpu, _ := os.ReadFile("/proc/cpuinfo")
	model := regexp.MustCompile(`model name\s*: (.*)`).FindStringSubmatch(string(cpu))
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	m.Machine = fmt.Sprintf("%d cores, Linux %s, %s", runtime.NumCPU(), strings.TrimSpace(string(kernel)), runtime.Version())
	if model != nil {
		m.Machine = strings.TrimSpace(model[1]) + ", " + m.Machine
	}
	m.Starling = strings.TrimSpace(string(version))
	m.Date = time.Now().Format(time.DateOnly)
	return m, nil
}

// A record is the content of docs/performance.json.
type record struct {
	About    measured                                 `json:"about"` // the latest section
	Sections map[string]measured                      `json:"sections"`
	Figures  map[string]map[string]map[string]float64 `json:"figures"` // medians of Runs
	Runs     results                                  `json:"runs"`
}

func readRecord(root string) (*record, error) {
	text, err := os.ReadFile(filepath.Join(root, data))
	if err != nil {
		return nil, err
	}
	rec := &record{Sections: map[string]measured{}, Runs: results{}}
	err = json.Unmarshal(text, rec)
	return rec, err
}

// origins returns the lines that say when and where each section was measured.
func (rec *record) origins(all []section) (text string) {
	var order []measured
	names := map[measured][]string{}
	for _, s := range all {
		if m, ok := rec.Sections[s.name]; ok {
			if names[m] == nil {
				order = append(order, m)
			}
			names[m] = append(names[m], "`"+s.name+"`")
		}
	}
	for _, m := range order {
		text += "- " + strings.Join(names[m], ", ") + "\n  " + strings.ReplaceAll(m.text(), "\n", "\n  ") + "\n"
	}
	return text
}

// blocks returns the texts for the pages, by the names of their markers.
func (rec *record) blocks(all []section) map[string]string {
	scenes := scenesOf(all)
	texts := map[string]string{"about": rec.origins(all)}
	for _, table := range tablesOf(scenes) {
		texts[table] = rec.Runs.markdown(table, scenes)
	}
	if texts["cost"] != "" {
		texts["comparison"] = rec.Runs.comparison()
	}
	return texts
}

// shortLists matches the lists of numbers in indented JSON, which need no line for each number.
var shortLists = regexp.MustCompile(`\[[^\[\]]*\]`)

// publish adds the results of one section to docs/performance.json below the directory root, and writes
// the tables between their markers in docs and the README. Other figures stay as they are.
func publish(root string, all []section, name string, about measured, r results) error {
	rec, err := readRecord(root)
	if err != nil {
		return err
	}
	rec.Runs.replace(r)
	rec.About, rec.Sections[name] = about, about
	return rec.write(root, all)
}

func (rec *record) write(root string, all []section) error {
	rec.Figures = rec.Runs.medians()
	text, err := json.MarshalIndent(rec, "", "\t")
	if err != nil {
		return err
	}
	text = shortLists.ReplaceAllFunc(text, func(list []byte) []byte { return bytes.Join(bytes.Fields(list), nil) })
	if err := os.WriteFile(filepath.Join(root, data), append(text, '\n'), 0o644); err != nil {
		return err
	}
	for name, content := range rec.blocks(all) {
		page, before, _, after, err := findBlock(root, name)
		if err == nil {
			err = os.WriteFile(page, []byte(before+content+after), 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findBlock returns the page that has markers with this name, and its text: before, between
// and after them.
func findBlock(root, name string) (page, before, content, after string, err error) {
	start, end := "<!-- figures: "+name+" -->\n", "<!-- end -->"
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*", "*.md"))
	pages = append(pages, filepath.Join(root, "README.md"))
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return "", "", "", "", err
		}
		before, rest, _ := strings.Cut(string(text), start)
		if content, after, ok := strings.Cut(rest, end); ok {
			return page, before + start, content, end + after, nil
		}
	}
	return "", "", "", "", cmp.Or(err, fmt.Errorf("no page has a place for figures between %q and %q", strings.TrimSpace(start), end))
}
