// Package sieve compiles and runs mail filters (RFC 5228).
//
// Compile parses a script into a syntax tree, checks it, and turns each command and test into a
// function, with its constant arguments prepared. Script.Run calls these functions. A run changes
// nothing: it only returns actions. Its work and memory are bounded by counts, not by a clock, so
// its result does not depend on the load of the machine.
//
// The scanner, the compiler and a run each keep their first error, as a bufio.Scanner does. After
// it, their methods return zero values and their loops end.
package sieve

import (
	"fmt"
	"strings"
)

// MaxScriptSize is the length in bytes of the longest script that Compile accepts.
const MaxScriptSize = 256 << 10

// Extensions are the capabilities that scripts may require, sorted. Do not change the slice.
var Extensions = []string{
	"body", "comparator-i;ascii-casemap", "comparator-i;ascii-numeric", "comparator-i;octet",
	"copy", "date", "duplicate", "encoded-character", "enotify", "envelope", "environment",
	"ereject", "extracttext", "fileinto", "foreverypart", "ihave", "imap4flags", "include", "index",
	"mailbox", "mime", "regex", "reject", "relational", "special-use", "subaddress", "vacation",
	"vacation-seconds", "variables",
}

// An Error is a fault of a script, as opposed to one of the Host or of reading the mail.
type Error struct {
	Line int    // the first is 1
	Text string // the cause, on one line
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d: %s", e.Line, e.Text)
}

func errorAt(line int, format string, args ...any) *Error {
	return &Error{Line: line, Text: fmt.Sprintf(format, args...)}
}

// A Script is a compiled script. It never changes, so any number of goroutines may run it at once.
type Script struct {
	commands    block
	variables   int  // the number of local variables
	captures    bool // the script has a match variable, such as ${1}
	description Description
	memory      int
}

// Compile parses and checks a script. Its error is an *Error.
func Compile(text string) (*Script, error) {
	if len(text) > MaxScriptSize {
		return nil, errorAt(1, "the script is larger than %d KiB", MaxScriptSize>>10)
	}
	if strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") {
		return nil, errorAt(1, "the script is in UTF-16; save it as UTF-8")
	}
	nodes, lineNotUTF8, err := parse(strings.TrimPrefix(text, "\ufeff"))
	if err != nil {
		return nil, err
	}
	c := newCompiler()
	c.script.memory += len(text)
	c.script.description.LineNotUTF8 = lineNotUTF8
	c.script.commands = c.block(c.requirements(nodes))
	if c.err != nil {
		return nil, c.err
	}
	return c.script, nil
}

// Describe returns the description of the script. Do not change its slices.
func (s *Script) Describe() Description {
	return s.description
}

// Memory returns an estimate of the bytes that the compiled script occupies.
func (s *Script) Memory() int {
	return s.memory
}

// The sizes in bytes that Memory assumes.
const (
	scriptMemory      = 256
	nodeMemory        = 128 // a command or test
	stringMemory      = 96  // an argument, without its text
	pieceMemory       = 96  // a variable in a string, or a wildcard
	instructionMemory = 96  // of a regular expression
)
