package transfer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	rootUID = 0
	annUID  = 61001
	bobUID  = 61002
)

// A home has the tree "ann", and files beside it. Each file contains its own name.
type home struct {
	*testing.T
	path string
}

func newHome(t *testing.T) home {
	if os.Geteuid() != rootUID {
		t.Skip("only root can give files to others")
	}
	path, err := filepath.EvalSymlinks(t.TempDir())
	h := home{t, path}
	h.must(err)
	for name, owner := range map[string]int{
		"ann/cur/1": annUID, "ann/cur/2": bobUID, "archive/cur/1": annUID, "bob/cur/1": bobUID, "secret": rootUID,
	} {
		file := h.join(name)
		h.must(os.MkdirAll(filepath.Dir(file), 0o700))
		h.must(os.WriteFile(file, []byte(name), 0o600))
		for ; file != path; file = filepath.Dir(file) {
			h.must(os.Chown(file, owner, owner))
		}
	}
	return h
}

func (h home) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h home) join(name string) string { return filepath.Join(h.path, name) }

func (h home) link(name, target string, owner int) {
	h.Helper()
	h.must(os.Symlink(target, h.join(name)))
	h.must(os.Lchown(h.join(name), owner, owner))
}

func TestLinkOwners(t *testing.T) {
	h := newHome(t)
	h.link("ann/own", "../archive/cur/1", annUID)
	h.link("ann/owndir", h.join("archive"), annUID)
	h.link("ann/inside", h.join("ann/cur/2"), annUID)
	h.link("ann/allowed", "../bob", rootUID)
	h.link("ann/foreign", "../bob/cur/1", annUID)
	h.link("ann/foreigndir", "../bob", annUID)
	h.link("ann/dots", "owndir/../secret", annUID)
	h.link("archive/byroot", "../secret", rootUID)
	h.link("ann/chain", "../archive/byroot", annUID)
	h.link("archive/onward", "../secret", annUID)

	const refused = ""
	for name, want := range map[string]string{
		"cur/1":            "ann/cur/1",
		"own":              "archive/cur/1",
		"owndir/cur/1":     "archive/cur/1",
		"inside":           "ann/cur/2",
		"allowed/cur/1":    "bob/cur/1",
		"foreign":          refused,
		"foreigndir/cur/1": refused,
		"dots":             refused,
		"chain":            refused,
		"owndir/onward":    refused,
	} {
		got, err := sourceRoot(h.join("ann")).readFile(h.join("ann/" + name))
		_, isLink := errors.AsType[*linkError](err)
		if string(got) != want || isLink != (want == refused) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}

// TestLinkMadeMeanwhile: a link gains nothing if it replaces a file or directory that was listed.
func TestLinkMadeMeanwhile(t *testing.T) {
	for name, target := range map[string]string{"ann/cur/1": "bob/cur/1", "ann/cur": "bob/cur", "ann": "bob"} {
		h := newHome(t)
		source, err := Open(t.Context(), h.join("ann"), Options{})
		h.must(err)
		h.must(os.RemoveAll(h.join(name)))
		h.link(name, h.join(target), annUID)
		named := false
		for item, err := range source.Folders[0].Items {
			named = named || err != nil && strings.Contains(err.Error(), h.join(target))
			if err == nil && item.File == "1" {
				t.Errorf("%s: the message was read", name)
			}
		}
		if !named {
			t.Errorf("%s: no error names the link", name)
		}
	}
}

// TestSpecialFiles: no named pipe holds an import up, and a foreign link stops only itself.
func TestSpecialFiles(t *testing.T) {
	h := newHome(t)
	h.must(syscall.Mkfifo(h.join("ann/cur/3"), 0o600))
	h.must(syscall.Mkfifo(h.join("ann/"+dovecotLogFile), 0o600))
	h.link("ann/"+subscriptionsFile, "../secret", annUID)
	h.link("ann/.history", os.DevNull, annUID)
	h.link("ann/.Notes", "../bob", annUID)
	source, err := Open(t.Context(), h.join("ann"), Options{})
	h.must(err)
	if len(source.Folders) != 1 || source.Subscriptions != nil {
		t.Fatalf("got the folders %v and the subscriptions %q", source.Folders, source.Subscriptions)
	}
	for _, err := range source.Folders[0].Items {
		h.must(err)
	}
	var doubtful []string
	for _, l := range source.LeftOut {
		if l.Mail {
			doubtful = append(doubtful, l.Path)
		}
	}
	if got := strings.Join(doubtful, " "); got != ".Notes subscriptions" {
		t.Errorf("the import names %q", got)
	}
}

// TestLinkedSpecialFileStaysClosed: opening a device or a pipe can have effects of its own.
func TestLinkedSpecialFileStaysClosed(t *testing.T) {
	h := newHome(t)
	h.must(syscall.Mkfifo(h.join("bob/pipe"), 0o600))
	h.link("ann/pipe", "../bob/pipe", annUID)
	h.link("ann/device", os.DevNull, annUID)
	for _, name := range []string{"ann/pipe", "ann/device"} {
		file, err := sourceRoot(h.join("ann")).openAny(h.join(name))
		if !errors.Is(err, errNotRegular) {
			t.Errorf("%s: got %v", name, err)
			file.Close()
		}
	}
}

// TestChainsOfLinks: the limit is that of Linux, and it ends a loop.
func TestChainsOfLinks(t *testing.T) {
	h := newHome(t)
	h.link("ann/loop", "../ann/loop", annUID)
	h.link("ann/1", "cur/1", annUID)
	for i := 2; i <= 41; i++ {
		h.link(fmt.Sprint("ann/", i), fmt.Sprint(i-1), annUID)
	}
	for name, want := range map[string]error{"ann/40": nil, "ann/41": syscall.ELOOP, "ann/loop": syscall.ELOOP} {
		if _, err := sourceRoot(h.join("ann")).stat(h.join(name)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}

// TestParentOfMovedDirectory: a directory that is moved during the walk does not lead out of the tree.
func TestParentOfMovedDirectory(t *testing.T) {
	h := newHome(t)
	directory, err := pin(unix.AT_FDCWD, h.join("ann/cur"), h.join("ann/cur"))
	h.must(err)
	defer directory.handle.Close()
	h.must(os.Rename(h.join("ann/cur"), h.join("bob/moved")))
	walk := pathWalk{root: sourceRoot(h.join("ann"))}
	parent, err := walk.enter(directory, "..")
	h.must(err)
	defer parent.handle.Close()
	want, err := os.Stat(h.join("ann"))
	h.must(err)
	if !os.SameFile(parent.info, want) {
		t.Error("the walk has left the tree")
	}
}

// TestOnlyTheJudgedFileIsRead: the check takes this path for ann/cur/1, and Linux opens bob/cur/1, as
// after a change between the two.
func TestOnlyTheJudgedFileIsRead(t *testing.T) {
	h := newHome(t)
	h.link("ann/foreign", "../bob/cur", annUID)
	got, err := sourceRoot(h.join("ann")).readFile(h.join("ann/foreign") + "/../cur/1")
	if err == nil {
		t.Errorf("got %q", got)
	}
}
