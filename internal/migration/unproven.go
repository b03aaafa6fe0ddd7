package migration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A node does not know which messages another node, or release 0.7.0, has copied. If the user has deleted one since,
// the target has a message that is probably a copy, but may be the only one. The user gets it in the mailbox keptName.
// Until the switch it waits in a file, because a copier for 0.7.0 would delete that mailbox.

// unprovenExtension is that of the directory with the files of a user.
const unprovenExtension = ".kept"

// splitUnproven divides foreign mail. The source has had the UID of an unproven copy, or lacks its mailbox.
func splitUnproven(list []messageRef, source inventory) (foreign, unproven []messageRef) {
	for _, m := range list {
		hasOriginal := slices.ContainsFunc(source.boxes, func(b imapimport.Mailbox) bool { return b.UIDValidity == m.uidValidity })
		if source.hasExpunged(m) || !hasOriginal && m.mailbox != mailbox.Inbox {
			unproven = append(unproven, m)
		} else {
			foreign = append(foreign, m)
		}
	}
	return foreign, unproven
}

// saveUnproven writes the messages in r.unproven to files. From then on, a copy may remove them.
func (r *run) saveUnproven(ctx context.Context) error {
	if len(r.unproven) == 0 {
		return nil
	}
	folder := r.path(unprovenExtension)
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	if err := atomicfile.SyncFolder(r.Records); err != nil {
		return err
	}
	unread := map[messageRef]bool{}
	for _, m := range r.unproven {
		unread[m] = true
	}
	err := r.target.read(ctx, r.unproven, wholeMessage, func(m messageRef, text io.Reader) error {
		if err := saveFile(filepath.Join(folder, fmt.Sprintf(savedName, m.Received, rand.Text())), text); err != nil {
			return err
		}
		delete(unread, m)
		message := imapimport.Message{UID: m.uid, Size: m.Size, Received: time.Unix(m.Received, 0)}
		return r.seen.add(imapimport.Mailbox{Name: m.mailbox, UIDValidity: m.uidValidity, Messages: []imapimport.Message{message}})
	})
	if err == nil && len(unread) > 0 {
		err = fmt.Errorf("the target has not sent %s", display.Count(len(unread), "message"))
	}
	if err != nil {
		return fmt.Errorf("mail that only the target has cannot be saved: %w", err)
	}
	r.say("the source no longer has %s of the earlier copy (%s): this mail waits in %s, and goes to %s after the switch",
		display.Count(len(r.unproven), "message"), describeForeign(r.unproven), folder, keptName)
	r.unproven = nil
	return nil
}

// savedName is the format of a file's name: the date of the message, and a random text.
const savedName = "%d_%s"

// saveFile creates a file durably. Package atomicfile would list the whole directory for each one.
func saveFile(path string, text io.Reader) error {
	f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return atomicfile.SyncFolder(filepath.Dir(path))
}

// A savedMail is a file that saveUnproven has written.
type savedMail struct {
	path string
	fingerprint
}

func listSaved(folder string) (list []savedMail, err error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		m := savedMail{path: filepath.Join(folder, entry.Name())}
		var random string
		if _, err := fmt.Sscanf(entry.Name(), savedName, &m.Received, &random); err != nil || filepath.Ext(random) != "" {
			continue // a write that was interrupted
		}
		info, err := entry.Info()
		if err != nil {
			return nil, err
		}
		m.Size = info.Size()
		list = append(list, m)
	}
	return list, nil
}

// deliverUnproven gives the saved messages to a user whom the target serves.
func (r *run) deliverUnproven(ctx context.Context) error {
	folder := r.path(unprovenExtension)
	if _, err := os.Stat(folder); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lock, err := r.lockUser()
	if err != nil {
		return err
	}
	defer lock.Close()
	saved, err := listSaved(folder)
	if err != nil {
		return err
	}
	target, err := r.open(ctx, r.plan.Target)
	if err != nil {
		return err
	}
	saved, err = target.withoutPresent(ctx, saved)
	if err != nil {
		return err
	}
	if len(saved) > 0 {
		r.result.Unproven, err = target.addToKept(ctx, saved)
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(folder)
}

// withoutPresent leaves out the messages whose bytes the account has: the user has only moved them, or an
// interrupted run has delivered them.
func (a *account) withoutPresent(ctx context.Context, saved []savedMail) (missing []savedMail, err error) {
	v, err := a.inventory(ctx)
	if err != nil {
		return nil, err
	}
	index := indexBySize(refsOf(v.boxes...))
	candidates := map[messageRef]bool{}
	for _, m := range saved {
		for _, other := range index.candidates(messageRef{fingerprint: m.fingerprint}) {
			candidates[other] = true
		}
	}
	digests, err := a.digests(ctx, slices.Collect(maps.Keys(candidates)), wholeMessage)
	if err != nil {
		return nil, err
	}
	present := map[digest]bool{}
	for _, d := range digests {
		present[d] = true
	}
	for _, m := range saved {
		var d digest
		err := m.withText(func(text io.Reader) (err error) {
			d, err = digestOf(text)
			return err
		})
		if err != nil {
			return nil, err
		}
		if !present[d] {
			missing = append(missing, m)
		}
		present[d] = true // a run may have ended between a file and its sighting
	}
	return missing, nil
}

func (m savedMail) withText(f func(io.Reader) error) error {
	file, err := os.Open(m.path)
	if err != nil {
		return err
	}
	defer file.Close()
	return f(file)
}

// addToKept appends messages to the mailbox keptName, which it creates and subscribes to.
func (a *account) addToKept(ctx context.Context, saved []savedMail) (*LateMail, error) {
	if a.remote == nil {
		return addToKeptInStore(ctx, a.store, saved)
	}
	c, err := a.remote.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	name := keptName
	if personal := c.Namespaces().Personal; len(personal) > 0 {
		name = personal[0].Name + name
	}
	if err := imapclient.IgnoreRefusal(c.Do(ctx, &imapclient.Create{Mailbox: name}, &imapclient.Subscribe{Mailbox: name})); err != nil { // it may exist
		return nil, err
	}
	var uids imap.UIDSet
	for _, m := range saved {
		err := m.withText(func(text io.Reader) error {
			add := imapclient.Append{Mailbox: name, Messages: []imapclient.Message{{Received: time.Unix(m.Received, 0), Size: m.Size, Body: text}}}
			err := c.Do(ctx, &add)
			uids.AddSet(add.UIDs)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return &LateMail{Mailbox: name, Messages: len(saved), UIDs: uids.String()}, nil
}

func addToKeptInStore(ctx context.Context, store imapimport.Store, saved []savedMail) (*LateMail, error) {
	box, err := findOrCreate(ctx, store, keptName)
	if err != nil {
		return nil, err
	}
	if err := store.Subscribe(ctx, keptName); err != nil {
		return nil, err
	}
	var uids imap.UIDSet
	for _, m := range saved {
		err := m.withText(func(text io.Reader) error {
			message := transfer.Message{Received: time.Unix(m.Received, 0), Body: text}
			added, err := store.Append(ctx, box.ID, func(yield func(transfer.Message, error) bool) { yield(message, nil) })
			uids.AddNum(added...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return &LateMail{Mailbox: keptName, Messages: len(saved), UIDs: uids.String()}, nil
}

func findOrCreate(ctx context.Context, store imapimport.Store, name string) (mailstore.Info, error) {
	infos, err := store.List(ctx)
	if err != nil {
		return mailstore.Info{}, err
	}
	if i := slices.IndexFunc(infos, func(info mailstore.Info) bool { return info.Name == name && !info.ID.IsZero() }); i >= 0 {
		return infos[i], nil
	}
	return store.Create(ctx, name)
}
