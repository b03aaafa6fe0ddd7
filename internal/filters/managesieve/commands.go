package managesieve

import (
	"context"
	"fmt"
	"strconv"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/format/sievewire"
)

// A command writes the data of its answer, and leaves the status to the caller.
type command struct {
	arguments int
	usesStore bool // so the login is confirmed first
	run       func(s *Session, ctx context.Context, args []string) error
}

var commands = map[string]command{
	"NOOP":         {run: (*Session).noop},
	"LOGOUT":       {run: (*Session).noop},
	"CAPABILITY":   {run: (*Session).capability},
	"CHECKSCRIPT":  {arguments: 1, run: (*Session).checkScript},
	"HAVESPACE":    {arguments: 2, usesStore: true, run: (*Session).haveSpace},
	"LISTSCRIPTS":  {usesStore: true, run: (*Session).listScripts},
	"GETSCRIPT":    {arguments: 1, usesStore: true, run: (*Session).getScript},
	"PUTSCRIPT":    {arguments: 2, usesStore: true, run: (*Session).putScript},
	"SETACTIVE":    {arguments: 1, usesStore: true, run: (*Session).setActive},
	"DELETESCRIPT": {arguments: 1, usesStore: true, run: (*Session).deleteScript},
	"RENAMESCRIPT": {arguments: 2, usesStore: true, run: (*Session).renameScript},
}

func (s *Session) noop(context.Context, []string) error { return nil }

// capability implements RFC 5804 §2.4.
func (s *Session) capability(context.Context, []string) error {
	s.say(capability("IMPLEMENTATION", "Starling"))
	for _, line := range Capabilities(s.Editor.CanSend) {
		s.say(line)
	}
	s.say(capability("OWNER", s.Owner.Name))
	return nil
}

// checkScript implements RFC 5804 §2.12.
func (s *Session) checkScript(ctx context.Context, args []string) error {
	return s.Editor.Check(ctx, args[0])
}

// haveSpace implements RFC 5804 §2.5.
func (s *Session) haveSpace(ctx context.Context, args []string) error {
	if !sievewire.IsNumber(args[1]) {
		return &filters.Error{Reason: filters.InvalidScript, Text: "the size must be a number"}
	}
	size, _ := strconv.ParseInt(args[1], 10, 64) // too many digits give the largest number
	return s.Editor.HaveSpace(ctx, s.Owner.Account, args[0], size)
}

// listScripts implements RFC 5804 §2.7.
func (s *Session) listScripts(ctx context.Context, _ []string) error {
	scripts, err := filters.Read(ctx, s.Editor.Store, s.Owner.Account)
	if err != nil {
		return err
	}
	for _, name := range scripts.Names() {
		line := sievewire.String(name)
		if name == scripts.Active {
			line += " ACTIVE"
		}
		s.say(line)
	}
	return nil
}

// getScript implements RFC 5804 §2.9. Clients expect a literal even for a short script.
func (s *Session) getScript(ctx context.Context, args []string) error {
	if err := filters.CheckName(args[0]); err != nil {
		return err
	}
	scripts, err := filters.Read(ctx, s.Editor.Store, s.Owner.Account)
	if err != nil {
		return err
	}
	text, exists := scripts.Texts[args[0]]
	if !exists {
		return &filters.Error{Reason: filters.NonExistent, Text: fmt.Sprintf("there is no script %q", args[0])}
	}
	s.say(sievewire.Literal(text))
	return nil
}

func (s *Session) putScript(ctx context.Context, args []string) error {
	return s.apply(ctx, filters.PutScript{Name: args[0], Text: args[1]})
}

func (s *Session) setActive(ctx context.Context, args []string) error {
	return s.apply(ctx, filters.SetActive{Name: args[0]})
}

func (s *Session) deleteScript(ctx context.Context, args []string) error {
	return s.apply(ctx, filters.DeleteScript{Name: args[0]})
}

func (s *Session) renameScript(ctx context.Context, args []string) error {
	return s.apply(ctx, filters.RenameScript{Name: args[0], NewName: args[1]})
}

func (s *Session) apply(ctx context.Context, change filters.Change) error {
	_, err := s.Editor.Apply(ctx, s.Owner, s.Author, change)
	return err
}
