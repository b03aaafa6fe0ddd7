package filters

import (
	"context"
	"errors"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// An EditorStore has the methods of mailstore.Store that an Editor needs.
type EditorStore interface {
	Reader
	EntryStore
	ChangeAnnotations(ctx context.Context, account mailbox.AccountID, change mailstore.AnnotationChange) error
	List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error)
}

// An Editor changes scripts. Any number of goroutines and nodes may edit the same account.
type Editor struct {
	Store          EditorStore
	CanSend        bool   // sieve.smtp is set
	AnnotationSize int    // the store's limit, in bytes
	Slots          *Slots // for compiling; nil: no limit
	Log            zerolog.Logger
}

// An Owner is the user whose scripts are changed.
type Owner struct {
	Account mailbox.AccountID
	Name    string // for the log
}

// An Author says who makes a change, for the log.
type Author struct {
	Via         string // such as "managesieve", "command" or "migrate"
	Agent       string // the administrator who acts for the user; may be empty
	AppPassword string // the name of the app password of the login; may be empty
	Remote      string // the client's address; may be empty
}

// errOutdated means that another editor was faster.
var errOutdated = errors.New("the scripts have changed")

var errNoSpace = &Error{Reason: NoSpace, Text: "the scripts of this account would take more space than store.annotation_size allows"}

// Apply makes a change completely or not at all, and logs it. It reports whether the scripts differ
// from before. A refusal is an *Error.
func (e *Editor) Apply(ctx context.Context, owner Owner, author Author, change Change) (changed bool, err error) {
	for {
		changed, err := e.tryChange(ctx, owner, author, change)
		if !errors.Is(err, errOutdated) {
			return changed, err
		}
	}
}

// tryChange compiles outside of the transaction, because other writers wait for it.
func (e *Editor) tryChange(ctx context.Context, owner Owner, author Author, change Change) (changed bool, err error) {
	before, err := Read(ctx, e.Store, owner.Account)
	if err != nil {
		return false, err
	}
	after := before.clone()
	err = e.compiling(ctx, func() error { return change.apply(&after, e.CanSend) })
	if err != nil || after.equal(before) {
		return false, err
	}
	changes := annotationChanges(before, after)
	err = e.Store.ChangeAnnotations(ctx, owner.Account, func(current []mailbox.Annotation) ([]mailbox.Annotation, error) {
		if !parseScripts(current).equal(before) {
			return nil, &mailbox.Error{Kind: mailbox.InUse, Err: errOutdated} // without a kind, it would count as a fault of the store
		}
		return changes, nil
	})
	if errors.Is(err, semantics.ErrAnnotationSize) {
		return false, errNoSpace
	}
	if err == nil || mailbox.KindOf(err) == mailbox.Unknown { // a forwarding may be in place
		e.logChange(ctx, owner, author, change, after, err)
	}
	if err == nil && before.digest() != after.digest() {
		err := forgetFailure(ctx, e.Store, owner.Account)
		if err != nil { // the change itself has succeeded
			e.Log.Warn().Err(err).Str("user", owner.Name).Msg("an old failure of a filter stays in the status")
		}
	}
	return err == nil, err
}

// compiling calls f, which compiles scripts, in one of the Slots.
func (e *Editor) compiling(ctx context.Context, f func() error) error {
	slot := slot{slots: e.Slots}
	err := slot.take(ctx, nil)
	if err != nil {
		return err
	}
	defer slot.release()
	return f()
}

// Check returns an *Error unless PutScript would accept this text, given enough space (RFC 5804 §2.12).
func (e *Editor) Check(ctx context.Context, text string) error {
	return e.compiling(ctx, func() error { return checkNewScript(text, e.CanSend) })
}

func (e *Editor) logChange(ctx context.Context, owner Owner, author Author, change Change, after Scripts, doubt error) {
	kind, script := change.describe()
	line := e.Log.Info().Err(doubt).Str("user", owner.Name).Str("via", author.Via)
	if author.Agent != "" {
		line = line.Str("authcid", author.Agent)
	}
	if author.AppPassword != "" {
		line = line.Str("app_password", author.AppPassword)
	}
	if author.Remote != "" {
		line = line.Str("remote", author.Remote)
	}
	var forwardings Forwardings
	_ = e.compiling(context.WithoutCancel(ctx), func() error { // the log must have each forwarding
		forwardings = after.Forwardings()
		return nil
	})
	line.Str("change", kind).Str("script", script).Str("active", after.Active).
		Strs("redirects", forwardings.Addresses).Bool("vacation", forwardings.Vacation).Msg("sieve scripts changed")
}

// HaveSpace returns the *Error that a PutScript would get for its name and size (RFC 5804 §2.5).
func (e *Editor) HaveSpace(ctx context.Context, account mailbox.AccountID, name string, size int64) error {
	err := CheckName(name)
	if err != nil {
		return err
	}
	err = checkSize(size)
	if err != nil {
		return err
	}
	annotations, err := e.Store.Annotations(ctx, account)
	if err != nil {
		return err
	}
	mailboxes, err := e.Store.List(ctx, account) // annotations of deleted ones do not count
	if err != nil {
		return err
	}
	names := make(map[mailbox.ID]string)
	for _, box := range mailboxes {
		names[box.ID] = box.Name
	}
	before := parseScripts(annotations)
	after := before.clone()
	after.Texts[name] = strings.Repeat(" ", int(max(size, 0)))
	_, _, err = semantics.Annotate("check space", account, annotations, annotationChanges(before, after), names, e.AnnotationSize)
	if errors.Is(err, semantics.ErrAnnotationSize) {
		return errNoSpace
	}
	return err
}
