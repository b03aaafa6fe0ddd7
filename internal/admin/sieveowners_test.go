package admin

import (
	"context"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A scriptSite has the user subject, whose directory of scripts is imported.
type scriptSite struct {
	*Service
	t *testing.T
}

func newScriptSite(t *testing.T) scriptSite {
	s := scriptSite{newService(t), t}
	s.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: s.Store} }
	s.run(writeOf("", NewUser{Name: subject}))
	return s
}

func (s scriptSite) run(writes ...write) {
	s.t.Helper()
	for _, w := range writes {
		if err := w.run(s.t.Context(), s.Service); err != nil {
			s.t.Fatalf("%T: %v", w.operation, err)
		}
	}
}

func (s scriptSite) importScript(text string) error {
	scripts := NewScriptSet(map[string]string{"main": text}, "main")
	_, err := s.Do(s.t.Context(), ImportScripts{User: subject, Scripts: scripts, Digest: text, Replace: true})
	return err
}

// wantImport imports a directory with one script, and checks the user's script afterwards.
func (s scriptSite) wantImport(text string, wantRefusal bool) {
	s.t.Helper()
	err := s.importScript(text)
	if isRefused := mailbox.KindOf(err) == mailbox.NoPerm; isRefused != wantRefusal || !isRefused && err != nil {
		s.t.Errorf("import of %q: %v", text, err)
	}
	stored, err := s.Do(s.t.Context(), GetScripts{User: subject})
	if err != nil || (stored.Strings()["main"] == text) == wantRefusal {
		s.t.Errorf("after the import of %q, the user has %q, %v", text, stored.Strings(), err)
	}
}

// importWithoutClaim imports as 0.19.0 did.
func (s scriptSite) importWithoutClaim() {
	change := filters.Import{Texts: map[string]string{"main": "discard;"}, Active: "main", Digest: "discard;"}
	u, err := s.Store.User(s.t.Context(), subject)
	if err == nil {
		_, err = changeScripts(s.t.Context(), s.Service, u, "import", change)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestScriptsOfEarlierUser(t *testing.T) {
	const other = "other@old.example"
	add := writeOf("", NewUser{Name: subject})
	remove := writeOf("", RemoveUser{User: subject})
	imports := map[string]func(scriptSite){
		"imported":  func(s scriptSite) { s.wantImport("discard;", false) },
		"by 0.19.0": scriptSite.importWithoutClaim,
		"faulty": func(s scriptSite) {
			if s.importScript("if {") == nil {
				s.t.Fatal("a faulty script is imported")
			}
		},
		"exported": func(s scriptSite) { s.run(writeOf("", MarkScriptsExported{User: subject})) },
	}
	reuses := map[string][]write{
		"removed":        {remove, add},
		"deleted":        {remove, writeOf("", DeleteRemoved{User: subject}), add},
		"twice":          {remove, add, writeOf("", MarkScriptsExported{User: subject}), remove, add},
		"renamed":        {writeOf("", RenameUser{User: subject, To: other}), add},
		"domain renamed": {writeOf("", RenameDomain{User: "@old.example", To: "@new.example"}), add},
		"alias removed": {
			writeOf("", RenameUser{User: subject, To: other, Keep: true}),
			writeOf("", RemoveAliases{User: other, Aliases: []string{subject}}),
			add,
		},
		"taken by a rename": {
			remove,
			writeOf("", NewUser{Name: other}),
			writeOf("", MarkScriptsExported{User: other}),
			writeOf("", RenameUser{User: other, To: subject}),
		},
	}
	for importName, importFirst := range imports {
		for reuseName, reuse := range reuses {
			t.Run(importName+"/"+reuseName, func(t *testing.T) {
				s := newScriptSite(t)
				importFirst(s)
				s.run(reuse...)
				s.wantImport("discard;", true)
				s.wantImport("stop;", true) // the directory has changed

				s.run(writeOf("", PutScript{User: subject, Name: "main", Text: []byte("keep;")}))
				s.run(writeOf("", ActivateScript{User: subject, Name: "main"}))
				s.wantImport("keep;", false) // the user's own export
				s.wantImport("discard;", true)
			})
		}
	}
}

func TestScriptsOfSameUser(t *testing.T) {
	const other = "other@old.example"
	remove := writeOf("", RemoveUser{User: subject})
	for name, writes := range map[string][]write{
		"unchanged":    nil,
		"restored":     {remove, writeOf("", RestoreUser{User: subject})},
		"renamed back": {writeOf("", RenameUser{User: subject, To: other}), writeOf("", RenameUser{User: other, To: subject})},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScriptSite(t)
			s.wantImport("discard;", false)
			s.run(writes...)
			s.wantImport("stop;", false)
		})
	}
	t.Run("first import after a reuse", func(t *testing.T) {
		s := newScriptSite(t)
		s.run(writeOf("", ImportScripts{User: subject, Digest: "empty"}), remove, writeOf("", NewUser{Name: subject}))
		s.wantImport("discard;", false)
	})
}

// An openBackup stays open for further restores.
type openBackup struct{ mailstore.Store }

func (openBackup) Close() error { return nil }

// TestScriptsOfUserFromBackup: the restored account has another ID, but belongs to the same person.
func TestScriptsOfUserFromBackup(t *testing.T) {
	backup := newScriptSite(t)
	backup.wantImport("discard;", false)
	s := newScriptSite(t)
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) {
		return openBackup{backup.Store}, nil
	}
	for range 2 {
		s.wantImport("keep;", false)
		s.run(writeOf("", RemoveUser{User: subject}), writeOf("", RestoreUserFrom{Folder: "/backup", User: subject}))
		s.wantImport("stop;", false)
	}
}

func TestScriptLinkOfFormerAlias(t *testing.T) {
	const other = "other@old.example"
	s := newScriptSite(t)
	s.run(
		writeOf("", RenameUser{User: subject, To: other, Keep: true}),
		writeOf("", ClaimScriptLink{Name: subject}),
		writeOf("", RemoveAliases{User: other, Aliases: []string{subject}}),
		writeOf("", NewUser{Name: subject}),
	)
	s.wantImport("discard;", true)
}
