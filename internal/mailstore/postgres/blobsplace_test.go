package postgres

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/mailbox"
)

type swappableBlobs struct {
	blob.Store
	replaced bool
}

func (b *swappableBlobs) Replaced() bool { return b.replaced }

// TestBlobsReplaced checks that large messages wait until their directory is back, and small ones
// do not.
func TestBlobsReplaced(t *testing.T) {
	folder := &swappableBlobs{Store: blobs(t)}
	s := open(t, Options{Blobs: folder, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	large := mail(1, 300_000)

	folder.replaced = true
	_, err := s.Receive(t.Context(), bytes.NewReader(large), int64(len(large)))
	if mailbox.KindOf(err) != mailbox.Unavailable || !errors.Is(err, cleanup.ErrMisplaced) || count(t, s) != 0 {
		t.Errorf("receive: %v; %d blobs", err, count(t, s))
	}
	if list := s.cleaner.Problems(); len(list) != 1 || !strings.Contains(list[0].Text, "was replaced") {
		t.Errorf("problems: %+v", list)
	}
	add(t, s, inbox, mail(2, 100))

	folder.replaced = false
	add(t, s, inbox, large)
	cleanUp(t, s)
	if list := s.cleaner.Problems(); len(list) > 0 {
		t.Errorf("problems afterwards: %+v", list)
	}
}

// TestLostMarker follows the manual's repair.
func TestLostMarker(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), NoMaintenance: true}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	large := mail(1, 300_000)
	id := blob.ID(s.system)
	if err := o.Blobs.Delete(t.Context(), id); err != nil {
		t.Fatal(err)
	}

	_, receiveErr := s.Receive(t.Context(), bytes.NewReader(large), int64(len(large)))
	_, openErr := Open(t.Context(), o)
	for _, err := range []error{receiveErr, openErr} {
		if err == nil || !strings.Contains(err.Error(), id.String()) {
			t.Errorf("the error does not name the marker: %v", err)
		}
	}
	list := s.cleaner.Problems()
	if len(list) != 1 || !strings.Contains(list[0].Text, id.String()) || strings.Contains(list[0].Remedy, "restart") {
		t.Errorf("want one problem that names the marker and advises no restart: %+v", list)
	}

	line := "This is where the mail store " + id.String() + " keeps large messages.\n"
	if _, err := o.Blobs.Put(t.Context(), id, strings.NewReader(line)); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, large)
	if err := open(t, o).readMarker(t.Context()); err != nil {
		t.Errorf("after the repair: %v", err)
	}
}

// TestUnmountedBlobsAreNoDamage: SEARCH would leave out a damaged message.
func TestUnmountedBlobsAreNoDamage(t *testing.T) {
	folder := &swappableBlobs{Store: blobs(t)}
	s := open(t, Options{Blobs: folder, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	uid := add(t, s, inbox, mail(1, 300_000))
	mounted := folder.Store

	folder.Store = blobs(t)
	if _, err := s.Body(t.Context(), inbox, uid); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("without the directory: %v", err)
	}
	marker := blob.ID(s.system)
	if _, err := blob.Copy(t.Context(), folder, marker, mounted, marker); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Body(t.Context(), inbox, uid); mailbox.KindOf(err) != mailbox.Corrupt {
		t.Errorf("without the blob: %v", err)
	}
}

type remoteBlobs struct{ blob.Store }

func (*remoteBlobs) IsRemote() bool { return true }

// TestBucketWithoutMarker has an object store that comes back without its disk.
func TestBucketWithoutMarker(t *testing.T) {
	complete := blobs(t)
	bucket := &remoteBlobs{Store: complete}
	s := open(t, Options{Blobs: bucket, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	large := mail(1, 300_000)
	uid := add(t, s, inbox, large)

	bucket.Store = blobs(t)
	if _, err := s.Receive(t.Context(), bytes.NewReader(large), int64(len(large))); !errors.Is(err, cleanup.ErrMisplaced) {
		t.Errorf("storing: %v", err)
	}
	if _, err := s.Body(t.Context(), inbox, uid); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("reading: %v", err)
	}
	add(t, s, inbox, mail(2, 100))

	bucket.Store = complete
	add(t, s, inbox, large)
}
