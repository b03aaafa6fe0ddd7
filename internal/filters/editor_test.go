package filters

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const (
	annotationSize = 16 << 10
	forward        = `redirect "ann@example.com";`
)

type texts = map[string]string

// A fixture is a store with the user ann.
type fixture struct {
	*testing.T
	world  *memory.World
	store  *memory.Store
	editor *Editor
	owner  Owner
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, world: memory.New(memory.Options{AnnotationSize: annotationSize})}
	f.store = f.world.Open(memory.Node{})
	f.editor = &Editor{Store: f.store, CanSend: true, AnnotationSize: annotationSize}
	user, err := f.store.AddUser(t.Context(), mailbox.User{Name: "ann"}, nil)
	f.must(err)
	f.owner = Owner{Account: user.Account, Name: user.Name}
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) try(c Change) error {
	_, err := f.editor.Apply(f.Context(), f.owner, Author{}, c)
	return err
}

func (f *fixture) apply(changes ...Change) {
	f.Helper()
	for _, c := range changes {
		f.must(f.try(c))
	}
}

func (f *fixture) scripts() Scripts {
	f.Helper()
	s, err := Read(f.Context(), f.store, f.owner.Account)
	f.must(err)
	return s
}

func (f *fixture) recipient() mailstore.Recipient {
	f.Helper()
	to, err := f.store.Recipient(f.Context(), f.owner.Name)
	f.must(err)
	return to
}

func reasonOf(err error) Reason {
	if refusal, ok := errors.AsType[*Error](err); ok {
		return refusal.Reason
	}
	return 0
}

func TestChanges(t *testing.T) {
	before := Scripts{Texts: texts{"a": "keep;", "A": "discard;", "bad": "if {"}, Active: "a", Imported: "1"}
	with := func(change func(*Scripts)) Scripts {
		s := before.clone()
		change(&s)
		return s
	}
	for _, c := range []struct {
		change  Change
		refusal Reason
		after   Scripts // zero: as before
	}{
		{change: PutScript{"Büro", ""}, after: with(func(s *Scripts) { s.Texts["Büro"] = "" })},
		{change: PutScript{"a", forward}, after: with(func(s *Scripts) { s.Texts["a"] = forward })},
		{change: PutScript{"a", "keep;"}},
		{change: PutScript{"a", "if {"}, refusal: InvalidScript},
		{change: PutScript{"", "keep;"}, refusal: InvalidName},
		{change: PutScript{"a/b", "keep;"}, refusal: InvalidName},
		{change: PutScript{"a\u0085", "keep;"}, refusal: InvalidName},
		{change: PutScript{"\xff", "keep;"}, refusal: InvalidName},
		{change: PutScript{strings.Repeat("x", maxName+1), "keep;"}, refusal: InvalidName},
		{change: PutScript{"b", strings.Repeat(" ", sieve.MaxScriptSize+1)}, refusal: TooLarge},
		{change: PutScript{"b", strings.Repeat(" ", annotationSize)}, refusal: NoSpace},
		{change: SetActive{"A"}, after: with(func(s *Scripts) { s.Active = "A" })},
		{change: SetActive{""}, after: with(func(s *Scripts) { s.Active = "" })},
		{change: SetActive{"b"}, refusal: NonExistent},
		{change: SetActive{"bad"}, refusal: InvalidScript},
		{change: DeleteScript{"A"}, after: with(func(s *Scripts) { delete(s.Texts, "A") })},
		{change: DeleteScript{"a"}, refusal: IsActive},
		{change: DeleteScript{""}, refusal: NonExistent},
		{change: RenameScript{"a", "b"}, after: Scripts{Texts: texts{"b": "keep;", "A": "discard;", "bad": "if {"}, Active: "b", Imported: "1"}},
		{change: RenameScript{"a", "A"}, refusal: AlreadyExists},
		{change: RenameScript{"b", "c"}, refusal: NonExistent},
		{change: RenameScript{"a", ""}, refusal: InvalidName},
		{change: Import{Texts: texts{"b": "keep;"}, Digest: "1", Replace: true}},
		{change: Import{Texts: texts{"b": "keep;"}, Digest: "2"}, refusal: AlreadyExists},
		{change: Import{Texts: before.Texts, Active: "a", Digest: "2"}, after: with(func(s *Scripts) { s.Imported = "2" })},
		{change: Import{Texts: texts{"b": "keep;"}, Active: "b", Digest: "2", Replace: true}, after: Scripts{Texts: texts{"b": "keep;"}, Active: "b", Imported: "2"}},
		{change: Import{Texts: texts{"b": "if {"}, Active: "b", Digest: "2", Replace: true}, refusal: InvalidScript},
		{change: Import{Texts: texts{"b": `require "include"; include "c";`, "c": "if {"}, Active: "b", Digest: "2"}, refusal: InvalidScript},
		{change: Import{Active: "b", Digest: "2"}, refusal: NonExistent},
		{change: MarkExported{}, after: with(func(s *Scripts) { s.Imported = "exported" })},
		{change: Adopt{texts{"a": "discard;", "b": "if {"}, "b"}, after: with(func(s *Scripts) { s.Texts["b"] = "if {" })},
		{change: Adopt{Texts: texts{"a/b": ""}}, refusal: InvalidName},
	} {
		f := newFixture(t)
		f.apply(Import{Texts: before.Texts, Active: before.Active, Digest: before.Imported})
		changed, err := f.editor.Apply(t.Context(), f.owner, Author{}, c.change)
		want := c.after
		if want.Texts == nil {
			want = before
		}
		got := f.scripts()
		if reasonOf(err) != c.refusal || (err == nil) != (c.refusal == 0) || !got.equal(want) || changed == want.equal(before) {
			t.Errorf("%T%.60v: %v, changed %v, %.60v", c.change, c.change, err, changed, got)
		}
		if f.recipient().Filter != want.digest() {
			t.Errorf("%T%.60v: the digest is outdated", c.change, c.change)
		}
	}
}

func TestAdoptActivatesOnlyItsOwnScript(t *testing.T) {
	f := newFixture(t)
	f.apply(PutScript{"a", "discard;"}, Adopt{texts{"a": "keep;"}, "a"})
	if active := f.scripts().Active; active != "" {
		t.Errorf("%q is active", active)
	}
	f.apply(Adopt{texts{"b": "keep;"}, "b"})
	if active := f.scripts().Active; active != "b" {
		t.Errorf("%q is active, want b", active)
	}
}

func TestWithoutMTA(t *testing.T) {
	for _, text := range []string{forward, `require "vacation"; vacation "x";`, `require "enotify"; notify "mailto:a@example.com";`} {
		f := newFixture(t)
		f.apply(PutScript{"old", text})
		f.editor.CanSend = false
		for _, c := range []Change{PutScript{"a", text}, SetActive{"old"}, Import{Texts: texts{"a": text}, Digest: "1", Replace: true}} {
			if err := f.try(c); reasonOf(err) != InvalidScript || !strings.Contains(err.Error(), "sieve.smtp") {
				t.Errorf("%+v: %v", c, err)
			}
		}
		f.apply(PutScript{"a", "keep;"}, DeleteScript{"old"})
	}
}

func TestHaveSpaceAgreesWithPut(t *testing.T) {
	f := newFixture(t)
	comment := mailbox.Annotation{Name: "/shared/comment", Value: make([]byte, annotationSize/2)}
	f.must(f.store.Annotate(t.Context(), f.owner.Account, []mailbox.Annotation{comment}))
	f.apply(PutScript{"a", "keep;"}, SetActive{"a"})
	seen := make(map[Reason]bool)
	for size := annotationSize/2 - 500; size < annotationSize/2; size++ {
		promised := reasonOf(f.editor.HaveSpace(t.Context(), f.owner.Account, "a", int64(size)))
		seen[promised] = true
		if got := reasonOf(f.try(PutScript{"a", strings.Repeat(" ", size)})); got != promised {
			t.Fatalf("%d bytes: HaveSpace gives %v, and PutScript %v", size, promised, got)
		}
	}
	if !seen[0] || !seen[NoSpace] {
		t.Errorf("the sizes miss the limit: %v", seen)
	}
}

func TestFullDiskIsNoRefusal(t *testing.T) {
	f := newFixture(t)
	f.editor.Store = f.world.Open(memory.Node{Hook: func(_ context.Context, _ memory.Step, op string) error {
		if op == "ChangeAnnotations" {
			return mailbox.NoSpace(op, nil)
		}
		return nil
	}})
	if err := f.try(PutScript{"a", "keep;"}); err == nil || reasonOf(err) != 0 {
		t.Errorf("got %v, want the store's error", err)
	}
}

// Another node activates a script between the check and the write of its deletion.
func TestChangeIsCheckedAgainAfterAnotherNodesChange(t *testing.T) {
	f := newFixture(t)
	f.apply(PutScript{"a", "keep;"})
	interfere := sync.OnceFunc(func() { f.apply(SetActive{"a"}) })
	slow := &Editor{Store: f.world.Open(memory.Node{Hook: func(_ context.Context, _ memory.Step, op string) error {
		if op == "ChangeAnnotations" {
			interfere()
		}
		return nil
	}})}
	_, err := slow.Apply(t.Context(), f.owner, Author{}, DeleteScript{"a"})
	if reasonOf(err) != IsActive || !f.scripts().has("a") {
		t.Errorf("%v, %+v", err, f.scripts())
	}
}

// outrunStore lets another editor win once, and keeps the error that the store then gets.
type outrunStore struct {
	*memory.Store
	interfere func()
	lost      error
}

func (s *outrunStore) ChangeAnnotations(ctx context.Context, account mailbox.AccountID, change mailstore.AnnotationChange) error {
	s.interfere()
	err := s.Store.ChangeAnnotations(ctx, account, change)
	s.lost = errors.Join(s.lost, err)
	return err
}

// The status takes errors of the kind Other for damage.
func TestLostRaceIsNoFaultOfTheStore(t *testing.T) {
	f := newFixture(t)
	store := &outrunStore{Store: f.store, interfere: sync.OnceFunc(func() { f.apply(PutScript{"a", "keep;"}) })}
	_, err := (&Editor{Store: store}).Apply(t.Context(), f.owner, Author{}, PutScript{"b", "keep;"})
	if err != nil || mailbox.KindOf(store.lost) != mailbox.InUse {
		t.Errorf("got %v, and in the store %v", err, store.lost)
	}
}

func TestConcurrentChangesAreAllKept(t *testing.T) {
	f := newFixture(t)
	f.apply(PutScript{"main", "keep;"}, SetActive{"main"})
	const editors = 20
	var running sync.WaitGroup
	for i := range editors {
		running.Go(func() {
			if err := f.try(PutScript{fmt.Sprint(i), "keep;"}); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	if s := f.scripts(); len(s.Texts) != editors+1 || f.recipient().Filter != s.digest() {
		t.Errorf("%q, or an outdated digest", s.Names())
	}
}

func TestChangeIsLogged(t *testing.T) {
	f := newFixture(t)
	f.apply(PutScript{"main", `require "include"; include :optional "hidden";`}, SetActive{"main"})
	var log strings.Builder
	f.editor.Log = zerolog.New(&log)
	author := Author{Via: "managesieve", Agent: "root", AppPassword: "Phone", Remote: "192.0.2.1"}
	_, err := f.editor.Apply(t.Context(), f.owner, author, PutScript{"hidden", forward})
	f.must(err)
	const want = `{"level":"info","user":"ann","via":"managesieve","authcid":"root","app_password":"Phone","remote":"192.0.2.1",` +
		`"change":"put","script":"hidden","active":"main","redirects":["ann@example.com"],"vacation":false,` +
		`"message":"sieve scripts changed"}` + "\n"
	if log.String() != want {
		t.Errorf("got %s", log.String())
	}
}

func TestForwardings(t *testing.T) {
	const head = `require ["include", "variables", "vacation", "enotify"];`
	for _, c := range []struct {
		scripts texts
		want    Forwardings
	}{
		{texts{"main": "keep;", "other": forward}, Forwardings{}},
		{texts{"main": "if false {" + forward + "}" + forward}, Forwardings{Addresses: []string{"ann@example.com"}}},
		{texts{"main": head + `redirect "${to}"; redirect "${1}@example.com";`}, Forwardings{Addresses: []string{AnyAddress}}},
		{texts{"main": head + `notify "mailto:b@example.com?cc=a@example.com";`}, Forwardings{Addresses: []string{"a@example.com", "b@example.com"}}},
		{texts{
			"main": head + `include "a"; include "missing"; include "bad";`,
			"a":    head + `include :once "main"; include "b";`,
			"b":    head + `vacation "away";` + forward,
			"bad":  "if {",
		}, Forwardings{Addresses: []string{"ann@example.com"}, Vacation: true}},
	} {
		if got := (Scripts{Texts: c.scripts, Active: "main"}).Forwardings(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q: %+v", c.scripts, got)
		}
		if got := (Scripts{Texts: c.scripts}).Forwardings(); !got.IsZero() {
			t.Errorf("%q without an active script: %+v", c.scripts, got)
		}
	}
}

func TestIncludesMustExist(t *testing.T) {
	for include, refusal := range map[string]string{
		`include "other";`:                  "",
		`include :optional "gone";`:         "",
		`include :optional :global "gone";`: "",
		`include "gone";`:                   `"gone" does not exist`,
		`include :global "other";`:          "global script",
		`include "indirect";`:               `"gone" does not exist`,
	} {
		text := required + include
		others := texts{"other": "keep;", "indirect": required + `include "gone";`, "main": "keep;", "new": text}
		for _, c := range []Change{SetActive{"new"}, PutScript{"main", text}, Import{Texts: others, Active: "new", Digest: "2", Replace: true}} {
			f := newFixture(t)
			f.apply(Import{Texts: others, Active: "main", Digest: "1"})
			err := f.try(c)
			if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
				t.Errorf("%T of %s: %v", c, include, err)
			}
		}
	}
}

func TestLatin1(t *testing.T) {
	const script = "# M\xfcller\nif header :is \"subject\" \"Gr\xfc\xdfe\" { discard; }"
	f := newFixture(t)
	f.apply(PutScript{"comment", "# M\xfcller\nkeep;"})
	if err := f.try(PutScript{"main", script}); reasonOf(err) != InvalidScript || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("got %v", err)
	}
	f.apply(Import{Texts: texts{"main": script}, Active: "main", Digest: "1", Replace: true})
	if got := f.run(NewRunner(f.store)); got != "[]" || len(f.scripts().Warnings()) != 1 {
		t.Errorf("the imported script gives %q, and the warnings %q", got, f.scripts().Warnings())
	}
}
