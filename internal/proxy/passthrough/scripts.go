package passthrough

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/sievewire"
)

// Scripts are those of one user on a ManageSieve server.
type Scripts struct {
	Active string // the name of the active script, or ""
	// Texts has the scripts by their names, except for those in TooLarge.
	Texts    map[string]string
	TooLarge []string
}

// maxScriptsSize limits the scripts of one user together, in bytes.
const maxScriptsSize = 64 << 20

// ReadScripts logs in to a ManageSieve server, and returns the user's scripts of up to maxSize bytes.
// If maxSize is 0, it returns only Active.
func ReadScripts(ctx context.Context, t *Target, maxSize int64, timeout time.Duration) (scripts Scripts, err error) {
	srv := New(Options{DialTimeout: timeout})
	defer srv.stop()
	conn, err := srv.connect(ctx, ManageSieve, t, nil, func(ctx context.Context, s *server) error {
		err := expect(sieve{}.login(ctx, s, new(client)))
		if err != nil {
			return err
		}
		scripts, err = readScripts(s.lineConn, maxSize)
		return err
	})
	conn.close()
	return scripts, err
}

func readScripts(s *lineConn, maxSize int64) (Scripts, error) {
	names, active, err := listScripts(s)
	if err != nil || maxSize == 0 {
		return Scripts{Active: active}, err
	}
	scripts := Scripts{Active: active, Texts: make(map[string]string)}
	total := 0
	for _, name := range names {
		text, err := getScript(s, name, maxSize)
		switch {
		case errors.Is(err, errScriptSize):
			scripts.TooLarge = append(scripts.TooLarge, name)
		case err != nil:
			return Scripts{}, err
		default:
			scripts.Texts[name] = text
		}
		total += len(text)
		if total > maxScriptsSize {
			return Scripts{}, errors.New("the scripts are too large together")
		}
	}
	return scripts, nil
}

// listScripts sends LISTSCRIPTS (RFC 5804 §2.7).
func listScripts(s *lineConn) (names []string, active string, err error) {
	r, err := s.do("LISTSCRIPTS", readSieve)
	for err == nil && r.challenge { // like a challenge, each line of the list begins with a string
		words, syntaxErr := s.readStrings(r.lines[0], lenient)
		if syntaxErr != nil {
			return nil, "", syntaxErr
		}
		if len(names) == maxResponse {
			return nil, "", errors.New("the user has too many scripts")
		}
		names = append(names, words[0])
		if len(words) == 2 && strings.EqualFold(words[1], "ACTIVE") {
			active = words[0]
		}
		r, err = readSieve(s)
	}
	return names, active, expect(r, err)
}

// errScriptSize leaves the connection usable.
var errScriptSize = errors.New("the script is too large")

// getScript sends GETSCRIPT (RFC 5804 §2.9).
func getScript(s *lineConn, name string, maxSize int64) (text string, err error) {
	readAnswer := func(s *lineConn) (response, error) {
		first, err := s.r.Peek(1)
		if err == nil && (first[0] == '{' || first[0] == '"') {
			text, err = readScript(s, maxSize+1)
		}
		if err != nil {
			return response{}, err
		}
		return readSieve(s)
	}
	if err := expect(s.do("GETSCRIPT "+sievewire.Quote(name), readAnswer)); err != nil {
		return "", err
	}
	if int64(len(text)) > maxSize {
		return "", errScriptSize
	}
	return text, nil
}

// readScript reads a line that begins with a string. Of a literal, it returns at most kept bytes.
func readScript(s *lineConn, kept int64) (string, error) {
	line, err := s.line()
	if err != nil {
		return "", err
	}
	if _, digits := sievewire.CutLiteralHeader(line); line[0] == '{' && digits == "" {
		return "", errors.New("the server's literal is malformed")
	}
	reader := sievewire.Reader{In: s.r, ReadLine: s.line, MaxWords: maxStrings, KeptLiteral: kept, Lenient: true}
	words, err := reader.Words(line)
	if err != nil {
		return "", err
	}
	return words[0], nil
}
