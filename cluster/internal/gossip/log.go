package gossip

import (
	"bytes"
	"context"
	"log"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// refusals describes the packets and connections from outside the cluster, mostly without its key.
type refusals struct {
	count    atomic.Uint64
	otherKey otherKey
}

// newLogger returns a logger for memberlist, whose log lines begin with their level. When ctx
// has ended, gossip is being closed, so errors are then logged at debug level only. refused
// records packets and connections from outside the cluster.
func newLogger(ctx context.Context, l zerolog.Logger, refused *refusals, udp *udpFailures) *log.Logger {
	return log.New(&logWriter{ctx: ctx, log: l, refused: refused, udp: udp}, "", 0)
}

type logWriter struct {
	ctx     context.Context
	log     zerolog.Logger
	refused *refusals
	udp     *udpFailures
	lines   loglimit.Lines
}

// refusalMessages are the first words of memberlist's messages about packets and connections that
// are not encrypted with a key of the cluster, have the label of another cluster, or are no gossip
// at all. memberlist reports these cases only in its log. TestGossipOfStrangers in package cluster
// fails if a later version changes the messages.
var refusalMessages = []string{
	"Decrypt packet failed:",
	"discarding packet with unacceptable label",
	"cannot decode label;",
	"label header cannot be empty",
	"UDP packet too short",
	"failed to receive:",
	"failed to receive and remove the stream label header:",
	"discarding stream with unacceptable label",
}

// levels has the beginnings of memberlist's lines.
var levels = map[string]zerolog.Level{
	"[DEBUG]": zerolog.DebugLevel,
	"[INFO]":  zerolog.InfoLevel,
	"[WARN]":  zerolog.WarnLevel,
	"[ERR]":   zerolog.ErrorLevel,
	"[ERROR]": zerolog.ErrorLevel,
}

// cutLevel splits a line of memberlist into its level and the rest.
func cutLevel(line string) (zerolog.Level, string) {
	for prefix, level := range levels {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return level, strings.TrimSpace(rest)
		}
	}
	return zerolog.InfoLevel, line
}

// Write logs one line, unless a line with the same cause was logged a short time ago. This limit is
// needed because outsiders can cause any number of lines.
func (g *logWriter) Write(p []byte) (int, error) {
	const limit = 1 << 10 // a line may contain data from the network
	level, line := cutLevel(string(bytes.TrimSpace(p[:min(len(p), limit)])))
	line = strings.TrimPrefix(line, "memberlist: ")
	// Other nodes remember a restarted node's earlier metadata. memberlist corrects them, and prints
	// both versions as bytes. Two nodes with one name are reported by Delegate.Conflict.
	if strings.HasPrefix(line, "Refuting an alive message") {
		level = zerolog.InfoLevel
		line, _, _ = strings.Cut(line, " meta:")
	}
	g.udp.read(line)
	var cause string
	i := slices.IndexFunc(refusalMessages, func(begin string) bool { return strings.HasPrefix(line, begin) })
	if i >= 0 {
		g.refused.count.Add(1)
		g.refused.otherKey.read(line)
		// An outsider has caused this line, so it is logged as a warning at most. The outsider also
		// chose the rest of the text, so only the first words count as the cause.
		level = min(level, zerolog.WarnLevel)
		cause = refusalMessages[i]
	} else {
		cause = withoutNumbers(line)
	}
	// memberlist sends an error to a refused outsider. It is no fault if the outsider has left.
	if g.ctx.Err() != nil || strings.HasPrefix(line, "Failed to send error:") {
		level = zerolog.DebugLevel
	}
	if ok, since := g.lines.Due(cause); ok {
		e := g.log.WithLevel(level).Str("from", "memberlist")
		if since > 0 {
			e = e.Int("and_before", since)
		}
		e.Msg(line)
	}
	return len(p), nil
}

// withoutNumbers returns a line without the words that are addresses or numbers, because these
// differ between lines of one cause. Names of nodes stay.
func withoutNumbers(line string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(line), func(word string) bool {
		bare := strings.TrimLeft(word, "([")
		return strings.ContainsAny(word, "0123456789") && (strings.Contains(word, ":") || bare[0] >= '0' && bare[0] <= '9')
	}), " ")
}
