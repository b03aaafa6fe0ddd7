package managesieve

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/format/sievewire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const annotationSize = 16 << 10

// A store has the annotations of one account.
type store struct {
	mailstore.Entries // nil: the account has no entry that could be changed
	annotations       []mailbox.Annotation
	err               error
}

func (s *store) Annotations(context.Context, mailbox.AccountID) ([]mailbox.Annotation, error) {
	return s.annotations, s.err
}

func (s *store) EntryValue(context.Context, string, mailbox.AccountID, string) ([]byte, error) {
	return nil, nil
}

func (s *store) List(context.Context, mailbox.AccountID) ([]mailstore.Info, error) { return nil, nil }

func (s *store) ChangeAnnotations(_ context.Context, account mailbox.AccountID, change mailstore.AnnotationChange) error {
	changes, err := change(s.annotations)
	if err != nil {
		return err
	}
	after, _, err := semantics.Annotate("annotate", account, s.annotations, changes, nil, annotationSize)
	if err == nil {
		s.annotations = after
	}
	return err
}

func newSession() (*Session, *store) {
	s := new(store)
	return &Session{
		Editor:  &filters.Editor{Store: s, CanSend: true, AnnotationSize: annotationSize, Log: zerolog.Nop()},
		Owner:   filters.Owner{Name: "ann@example.org"},
		Confirm: func(context.Context) error { return nil },
	}, s
}

// talk sends all input, and returns all answers with the result of Serve.
func talk(ctx context.Context, s *Session, input io.Reader) (string, error) {
	var output strings.Builder
	err := s.Serve(ctx, struct {
		io.Reader
		io.Writer
	}{input, &output})
	return output.String(), err
}

func put(name, text string) string {
	return fmt.Sprintf("PUTSCRIPT %q {%d+}\r\n%s", name, len(text), text)
}

// An exchange is a command, and the beginning of its answer.
type exchange struct{ command, answer string }

func check(t *testing.T, s *Session, exchanges ...exchange) {
	t.Helper()
	for _, e := range exchanges {
		// The NOOP shows that the command was read to its end, and no further.
		const end = "OK (TAG \"end\") \"Done\"\r\n"
		got, err := talk(t.Context(), s, iotest.HalfReader(strings.NewReader(e.command+"\r\nNOOP \"end\"\r\n")))
		answer, hasEnd := strings.CutSuffix(got, end)
		if err != io.EOF || !hasEnd || !strings.HasPrefix(answer, e.answer) {
			t.Errorf("%.80q: %.200q, %v; want %q", e.command, got, err, e.answer)
		}
		if strings.HasPrefix(e.answer, "NO") && strings.Count(answer, "\r\n") != 1 {
			t.Errorf("%.80q has several answers: %.200q", e.command, answer)
		}
	}
}

func TestScripts(t *testing.T) {
	const text = "# Büro\r\nkeep;\n"
	s, _ := newSession()
	check(t, s,
		exchange{"LISTSCRIPTS", "OK"},
		exchange{put("Büro", text), "OK"},
		exchange{`putscript "büro" "discard;"`, "OK"},
		exchange{"PUTSCRIPT {4+}\r\na\"\\b {5}\r\nkeep;", "OK"},
		exchange{`SETACTIVE "Büro"`, "OK"},
		exchange{"LISTSCRIPTS", "\"Büro\" ACTIVE\r\n\"a\\\"\\\\b\"\r\n\"büro\"\r\nOK"},
		exchange{`DELETESCRIPT "a\"\\b"`, "OK"},
		exchange{put("Büro", "keep;\r\nif {"), `NO "line 2`},
		exchange{`GETSCRIPT "Büro"`, fmt.Sprintf("{%d}\r\n%s\r\nOK", len(text), text)},
		exchange{`DELETESCRIPT "Büro"`, "NO (ACTIVE)"},
		exchange{`RENAMESCRIPT "büro" "Büro"`, "NO (ALREADYEXISTS)"},
		exchange{`RENAMESCRIPT "Büro" "rules"`, "OK"},
		exchange{"LISTSCRIPTS", "\"büro\"\r\n\"rules\" ACTIVE\r\nOK"},
		exchange{`SETACTIVE ""`, "OK"},
		exchange{`SETACTIVE ""`, "OK"},
		exchange{`DELETESCRIPT "rules"`, "OK"},
		exchange{`CHECKSCRIPT "keep;"`, "OK"},
		exchange{`CHECKSCRIPT "fileinto \"A\";"`, `NO "line 1`},
		exchange{"LISTSCRIPTS", "\"büro\"\r\nOK"},
	)
}

func TestRefusals(t *testing.T) {
	comment := func(size int) string { return "#" + strings.Repeat("x", size-3) + "\r\n" }
	s, stored := newSession()
	check(t, s,
		exchange{`GETSCRIPT "x"`, "NO (NONEXISTENT)"},
		exchange{`SETACTIVE "x"`, "NO (NONEXISTENT)"},
		exchange{`DELETESCRIPT "x"`, "NO (NONEXISTENT)"},
		exchange{`RENAMESCRIPT "x" "y"`, "NO (NONEXISTENT)"},
		exchange{`HAVESPACE "x" 1000`, "OK"},
		exchange{`HAVESPACE "x" 20000`, "NO (QUOTA) "},
		exchange{put("x", comment(20000)), "NO (QUOTA) "},
		exchange{`HAVESPACE "x" 99999999999999999999999`, "NO (QUOTA/MAXSIZE)"},
		exchange{put("x", comment(sieve.MaxScriptSize+1)), "NO (QUOTA/MAXSIZE)"},
		exchange{put("x", strings.Repeat("LOGOUT\r\n", sieve.MaxScriptSize)), "NO (QUOTA/MAXSIZE)"},
		exchange{`HAVESPACE "x" -1`, `NO "`},
		exchange{put("", "keep;"), `NO "`},
		exchange{put("a/b", "keep;"), `NO "`},
		exchange{"PUTSCRIPT {3+}\r\na\r\n \"keep;\"", `NO "`},
		exchange{"GETSCRIPT", `NO "Wrong number`},
		exchange{"LOGOUT now", `NO "Wrong number`},
		exchange{"UNAUTHENTICATE", `NO "Unknown`},
		exchange{`AUTHENTICATE "PLAIN" "AGEAYg=="`, `NO "AUTHENTICATE`},
		exchange{"STARTTLS", `NO "STARTTLS`},
		// The literal of a malformed command is no command.
		exchange{"PUTSCRIPT \"x {8+}\r\nLOGOUT\r\n", `NO "A quoted string has no end`},
		exchange{"PUTSCRIPT \"\\x\" {8+}\r\nLOGOUT\r\n", `NO "In a quoted string`},
		exchange{"PUTSCRIPT a b c {8+}\r\nLOGOUT\r\n", `NO "The command has too many`},
		exchange{"NOOP {3+}\r\na\r\n", "OK (TAG {3}\r\na\r\n)"},
	)
	if len(stored.annotations) > 0 {
		t.Errorf("a refused command has stored %v", stored.annotations)
	}
}

func TestCapabilities(t *testing.T) {
	for _, canSend := range []bool{true, false} {
		s, _ := newSession()
		s.Editor.CanSend = canSend
		got, _ := talk(t.Context(), s, strings.NewReader("CAPABILITY\r\n"))
		for _, want := range []string{`"IMPLEMENTATION" "Starling"`, `"VERSION" "1.0"`, `"OWNER" "ann@example.org"`, "fileinto"} {
			if !strings.Contains(got, want) {
				t.Errorf("%q lacks %s", got, want)
			}
		}
		for _, sending := range []string{"vacation", `"NOTIFY" "mailto"`, `"MAXREDIRECTS" "32"`} {
			if strings.Contains(got, sending) != canSend {
				t.Errorf("with an MTA %v, and %s: %q", canSend, sending, got)
			}
		}
	}
}

// TestMaxRedirects: the capability has the limit of the interpreter.
func TestMaxRedirects(t *testing.T) {
	text := ""
	for n := 1; n <= sieve.MaxRecipients+1; n++ {
		text += fmt.Sprintf(`redirect "user%d@example.com";`, n)
		script, err := sieve.Compile(text)
		if err == nil {
			_, err = script.Run(sieve.Mail{Text: strings.NewReader("")})
		}
		if (err != nil) != (n > sieve.MaxRecipients) {
			t.Errorf("%d redirects: %v", n, err)
		}
	}
}

func TestEnds(t *testing.T) {
	for input, want := range map[string]struct {
		answer string
		err    error
	}{
		"\r\nlogout\r\nNOOP\r\n":              {"OK \"Done\"\r\n", nil},
		"NOOP\r\n" + put("x", "keep;"):        {"OK \"Done\"\r\n", io.EOF},
		"PUTSCRIPT \"x\" {100+}\r\nkeep;\r\n": {"", io.EOF},
		"NOOP {99999999999+}\r\n":             {"BYE \"a literal is too long\"\r\n", sievewire.ErrTooLong},
		strings.Repeat("x", maxLine) + "\r\n": {"BYE \"a line is too long\"\r\n", errLongLine},
	} {
		s, stored := newSession()
		got, err := talk(t.Context(), s, strings.NewReader(input))
		if got != want.answer || err != want.err || len(stored.annotations) > 0 {
			t.Errorf("%.40q: %q, %v, stored %v; want %+v", input, got, err, stored.annotations, want)
		}
	}
}

// TestLoginIsConfirmed: a revoked login neither reads nor changes scripts, and an outage ends no session.
func TestLoginIsConfirmed(t *testing.T) {
	revoked := errors.New("revoked")
	outage := &mailbox.Error{Kind: mailbox.Unavailable, Text: "db.internal is down"}
	const later = `NO (TRYLATER) "The scripts are not available now`
	for _, command := range []string{
		put("b", "keep;"), `SETACTIVE "a"`, `DELETESCRIPT "a"`, `RENAMESCRIPT "a" "b"`, `GETSCRIPT "a"`, "LISTSCRIPTS", `HAVESPACE "a" 1`,
	} {
		s, stored := newSession()
		check(t, s, exchange{put("a", "keep;"), "OK"})
		confirm := s.Confirm

		s.Confirm = func(context.Context) error { return revoked }
		if got, err := talk(t.Context(), s, strings.NewReader(command+"\r\n")); got != "" || err != revoked {
			t.Errorf("%q after a revocation: %q, %v", command, got, err)
		}
		s.Confirm = func(context.Context) error { return outage }
		check(t, s, exchange{command, later})

		s.Confirm = confirm
		stored.err = outage
		check(t, s, exchange{command, later})
		stored.err = nil
		check(t, s, exchange{"LISTSCRIPTS", "\"a\"\r\nOK"})
	}
}

// TestAnswerPrecedesWait: a client that has begun its next command still gets the answer to the last one.
func TestAnswerPrecedesWait(t *testing.T) {
	s, _ := newSession()
	commands, send := io.Pipe()
	answers, reply := io.Pipe()
	ended := make(chan error)
	go func() {
		ended <- s.Serve(t.Context(), struct {
			io.Reader
			io.Writer
		}{commands, reply})
	}()
	io.WriteString(send, "NOOP\r\nLIST")
	if line, err := bufio.NewReader(answers).ReadString('\n'); !strings.HasPrefix(line, "OK") {
		t.Errorf("%q, %v", line, err)
	}
	send.Close()
	<-ended
}

// FuzzSession: any input gets whole lines, and leaves scripts that run.
func FuzzSession(f *testing.F) {
	f.Add(put("a", "keep;") + "\r\nSETACTIVE \"a\"\r\nRENAMESCRIPT \"a\" {1+}\r\nb\r\nLISTSCRIPTS\r\nGETSCRIPT b\r\nLOGOUT\r\n")
	f.Add("CAPABILITY\nHAVESPACE \"\\\"\" 10\nCHECKSCRIPT {4}\nif {\nNOOP \"\xff\"\nDELETESCRIPT \"\"\n")
	f.Add("{1+}\r\nx{0+}\r\n{}\r\n\"\\\r\n{4294967296}\r\n")
	f.Fuzz(func(t *testing.T, input string) {
		s, stored := newSession()
		got, _ := talk(t.Context(), s, strings.NewReader(input))
		if got != "" && !strings.HasSuffix(got, "\r\n") {
			t.Errorf("the answers end within a line: %q", got)
		}
		scripts, err := filters.Read(t.Context(), stored, s.Owner.Account)
		if err := errors.Join(err, scripts.CheckActive(true)); err != nil {
			t.Error(err)
		}
		for name := range scripts.Texts {
			if err := filters.CheckName(name); err != nil {
				t.Error(err)
			}
		}
	})
}
