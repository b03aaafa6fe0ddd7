package config

import (
	"fmt"
	"strings"
)

// A Fault is one mistake in a configuration.
type Fault struct {
	File    string // as given to Load; may be empty
	Line    int    // from 1; 0 if the fault has no line
	Key     string // such as "listen[1].protocol"; empty for a fault of syntax
	Problem string // the problem and the allowed values
}

// String returns "file:line: key: problem". It leaves out parts that are unknown.
func (f Fault) String() string {
	var b strings.Builder
	switch {
	case f.File != "" && f.Line > 0:
		fmt.Fprintf(&b, "%s:%d: ", f.File, f.Line)
	case f.File != "":
		fmt.Fprintf(&b, "%s: ", f.File)
	case f.Line > 0:
		fmt.Fprintf(&b, "line %d: ", f.Line)
	}
	if f.Key != "" {
		b.WriteString(f.Key + ": ")
	}
	return b.String() + f.Problem
}

// Faults are all faults of one configuration, in the order of their lines.
type Faults []Fault

// Error returns the faults, each on its own line.
func (f Faults) Error() string {
	lines := make([]string, len(f))
	for i, fault := range f {
		lines[i] = fault.String()
	}
	return strings.Join(lines, "\n")
}

// Locate adds the file and the line to faults that another package has found in the configuration
// at path, such as certificates that cannot be read. Each line of err's text must have the form
// "key: problem". The result wraps err; it is nil if err is nil.
func Locate(path string, err error) error {
	if err == nil {
		return nil
	}
	doc, _ := readDocument(path) // if the file has gone, the faults have no line
	d := decoder{file: path, lines: indexLines(doc)}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		key, problem, ok := strings.Cut(text, ": ")
		if !ok || strings.Contains(key, " ") { // not a key
			key, problem = "", text
		}
		d.fault(key, "%s", problem)
	}
	return located{d.faults, err}
}

// A located error has the text of its Faults, and wraps their cause.
type located struct {
	Faults
	cause error
}

func (p located) Unwrap() error { return p.cause }
