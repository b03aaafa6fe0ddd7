// Package serverlog writes the log of a node.
package serverlog

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/rs/zerolog"
	"golang.org/x/term"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

// A Level drops messages below a level. The level can be changed at any time.
type Level struct{ level atomic.Int32 }

// Run implements zerolog.Hook.
func (l *Level) Run(e *zerolog.Event, level zerolog.Level, _ string) {
	if int32(level) < l.level.Load() {
		e.Discard()
	}
}

// Set sets the level. Package config has already checked the name.
func (l *Level) Set(name string) {
	level, err := zerolog.ParseLevel(name)
	if err != nil {
		level = zerolog.InfoLevel
	}
	l.level.Store(int32(level))
}

// New returns a log with the configured format and level.
func New(w io.Writer, c config.Server) (zerolog.Logger, *Level) {
	file, isFile := w.(*os.File)
	tty := isFile && term.IsTerminal(int(file.Fd()))
	guard := newStallGuard(w)
	w = escaper{guard}
	if c.LogFormat == "console" || c.LogFormat == "auto" && tty {
		w = zerolog.ConsoleWriter{Out: w, TimeFormat: time.RFC3339, NoColor: !tty, FormatPrepare: cleanMessage}
	}
	level := new(Level)
	level.Set(c.LogLevel)
	log := zerolog.New(w).Hook(level).With().Timestamp().Logger()
	guard.report = func(lines int64) {
		log.Error().Int64("lines", lines).Msg("lines of the log were dropped, because its reader has stalled")
	}
	return log, level
}

// cleanMessage replaces the control characters in the message of a line. The other fields are
// quoted.
func cleanMessage(line map[string]any) error {
	if text, ok := line[zerolog.MessageFieldName].(string); ok {
		line[zerolog.MessageFieldName] = display.Printable(text)
	}
	return nil
}

// An escaper escapes the control characters from U+007F on, which zerolog and package json leave as
// they are. Otherwise a client could control the terminal on which the log is read.
type escaper struct{ io.Writer }

var upperControls = regexp.MustCompile(`[\x{7f}-\x{9f}]`)

// Write writes one line.
func (e escaper) Write(line []byte) (int, error) {
	_, err := e.Writer.Write(upperControls.ReplaceAllFunc(line, func(c []byte) []byte {
		r, _ := utf8.DecodeRune(c)
		return fmt.Appendf(nil, `\u%04x`, r)
	}))
	return len(line), err
}
