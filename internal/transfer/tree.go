package transfer

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// A tree collects the mail below a directory. It recognises all formats of mail programs and servers:
// nested Maildirs, Maildir++, mbox files, files with one message, and packages of Apple Mail.
type tree struct {
	ctx     context.Context
	root    sourceRoot
	options Options
	kinds   []string
	folders []Folder
	leftOut []LeftOut
	names   map[string]string // the result of mozillaNames
	nested  bool              // some Maildirs are within others
}

// openTree reads the names and indexes of all mail below path.
func openTree(ctx context.Context, path string, o Options) (*Source, error) {
	root := sourceRoot(path)
	t := tree{ctx: ctx, root: root, options: o, names: root.mozillaNames(path)}
	var err error
	if accounts := root.mozillaAccounts(path); len(accounts) > 0 {
		err = t.mozilla(accounts)
	} else if isPackage(path) {
		err = t.packaged(path, nil)
	} else {
		err = t.folder(path, nil, outsideMaildir)
	}
	if err != nil {
		return nil, err
	}
	if len(t.folders) == 0 {
		return nil, &fs.PathError{Op: "import", Path: path, Err: t.nothing()}
	}
	uniqueNames(t.folders)
	subscriptions, err := root.readSubscriptions(path, o.Into, t.nested, t.folders)
	_, isLink := errors.AsType[*linkError](err)
	if err != nil && !isLink && !errors.Is(err, errNotRegular) { // the walk has named such files
		return nil, err
	}
	return &Source{
		Path:          path,
		Kind:          strings.Join(t.kinds, " and "),
		Folders:       t.folders,
		Subscriptions: subscriptions,
		LeftOut:       t.leftOut,
	}, nil
}

// nothing returns the error for a source without any mail that can be imported.
func (t *tree) nothing() error {
	text := "no Maildir, mbox file or message found"
	named := make(map[string]bool) // reasons for which one file or directory is enough
	for _, l := range t.leftOut {
		if l.Mail && !named[l.Reason] {
			text += "; " + l.warning(string(t.root))
			named[l.Reason] = true
		}
	}
	return errors.New(text)
}

// uniqueNames renames folders if SafeLevel has given several of them the same name.
func uniqueNames(folders []Folder) {
	seen := make(map[string]bool)
	for i := range folders {
		for seen[folders[i].Name] {
			folders[i].Name += "_"
		}
		seen[folders[i].Name] = true
	}
}

// add adds one folder in the given format.
func (t *tree) add(kind string, f Folder) {
	if kind == "Maildir++" {
		t.kinds = slices.DeleteFunc(t.kinds, func(k string) bool { return k == "Maildir" })
	}
	if !slices.Contains(t.kinds, kind) && (kind != "Maildir" || !slices.Contains(t.kinds, "Maildir++")) {
		t.kinds = append(t.kinds, kind)
	}
	t.folders = append(t.folders, f)
}

// name returns the mailbox name for a folder. levels has the names of the folders that contain it,
// and then its own.
func (t *tree) name(levels []string) string { return below(t.options.Into, levelsToName(levels)) }

// A nesting tells how the entries of a directory relate to a Maildir. Other files than mail are common
// in and below one, such as filter scripts, so they count as possible mail only if they look like it.
type nesting int

const (
	outsideMaildir nesting = iota
	inMaildir              // the directory itself is a Maildir
	belowMaildir           // only a directory further up is one
)

// folder adds the mail in a directory and in all directories below it. outer describes the
// directory's parent.
func (t *tree) folder(path string, levels []string, outer nesting) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	if isDbox(path) {
		t.doubt(path, errDbox)
		return nil
	}
	if len(levels) >= mailbox.MaxNameDepth {
		return &fs.PathError{Op: "import", Path: path, Err: errors.New("folders are nested too deeply")}
	}
	entries, err := t.root.readDir(path)
	if err != nil && len(levels) == 0 {
		return err
	}
	if err != nil {
		t.doubt(path, err) // import the other directories
		return nil
	}
	own := outsideMaildir
	switch {
	case isMaildir(path):
		own = inMaildir
		t.maildir("Maildir", path, t.name(levels))
		t.nested = t.nested || len(levels) > 0
	case outer != outsideMaildir:
		own = belowMaildir
	}
	var messages []messageFile
	for _, e := range entries { // sorted by name, so that parents come first
		full := filepath.Join(path, e.Name())
		info, err := t.root.stat(full)
		switch {
		case err != nil:
			t.doubt(full, err)
		case info.IsDir() && e.Type()&fs.ModeSymlink != 0 && t.contains(full):
			t.leaveOut(full, linked) // following the link could cause an endless loop
		case info.IsDir():
			if err := t.subfolder(full, e.Name(), levels, own); err != nil {
				return err
			}
		case !info.Mode().IsRegular():
			t.leaveOut(full, notFile)
		case mhDeleted().MatchString(e.Name()):
			t.leaveOut(full, "deleted in MH, but still in the folder")
		case e.Name() == cyrusIndex:
			t.doubt(full, errCyrusIndex)
		case t.root.holdsMbox(full, e.Name()):
			if err := t.file(full, info, levels); err != nil {
				t.doubt(full, err)
			}
		case isUsed(full, e.Name()):
		case strings.HasSuffix(full, mozillaIndexName):
			t.indexAlone(full)
		case notMail(e.Name(), info.Size()) || own != outsideMaildir && info.Size() == 0:
			t.examine(full)
		case isMessageName(e.Name()) && own != inMaildir:
			messages = append(messages, messageFile{t.root, full, e.Name(), info.Size()})
		default:
			t.otherFile(full, info, levels, own)
		}
	}
	t.messages(levels, messages)
	return nil
}

var errCyrusIndex = errors.New("it has the flags and dates of these messages: " +
	"to keep them, import from the running Cyrus with --from")

// otherFile adds a file whose name does not tell its format, or records why it is left out.
func (t *tree) otherFile(path string, info fs.FileInfo, levels []string, where nesting) {
	err := t.file(path, info, levels)
	foreign, known := errors.AsType[*foreignError](err)
	switch {
	case err == nil:
	case known && !foreign.mail:
		t.leaveOut(path, noMail)
	case where != outsideMaildir:
		t.examine(path)
	default:
		t.doubt(path, err)
	}
}

// contains reports whether a symbolic link leads to a directory in the tree, or to one that contains
// the tree.
func (t *tree) contains(link string) bool {
	target, err := filepath.EvalSymlinks(link)
	const end = string(filepath.Separator)
	if !strings.HasSuffix(target, end) { // only the root directory has this suffix
		target += end
	}
	return err != nil || t.root.holds(target) || strings.HasPrefix(string(t.root)+end, target)
}

// maildir adds a Maildir without the directories below it.
func (t *tree) maildir(kind, path, name string) {
	f, others, err := t.root.openMaildirFolder(path, name)
	if err != nil {
		t.doubt(path, err)
		return
	}
	var lost []string
	err = t.root.readIndex(path, aclFile, func(r io.Reader) (err error) {
		f.Grants, lost, err = readACL(r)
		return err
	})
	if err != nil {
		t.doubt(filepath.Join(path, aclFile), err)
	} else if len(lost) > 0 {
		t.leaveOut(filepath.Join(path, aclFile), LeftOutRights(lost))
	}
	t.add(kind, f)
	for _, other := range others {
		t.examine(other)
	}
}

// maildirPlus adds a folder of a Maildir++. It contains no further folders with mail, unless
// somebody has put them there by hand.
func (t *tree) maildirPlus(path, name string) {
	t.maildir("Maildir++", path, name)
	entries, err := t.root.readDir(path)
	if err != nil {
		t.doubt(path, err)
	}
	for _, e := range entries {
		full := filepath.Join(path, e.Name())
		if !t.maildirPart(full, e.Name()) && !isUsed(full, e.Name()) {
			t.examine(full)
		}
	}
}

// maildirPart reports whether a directory within a Maildir is a part of this Maildir.
func (t *tree) maildirPart(path, name string) bool {
	switch name {
	case "cur", "new", courierKeywords:
		return true
	case "tmp":
		entries, err := t.root.readDir(path)
		if err != nil {
			t.doubt(path, err)
		} else if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), ".") }) {
			t.leaveOut(path, incomplete)
		}
		return true
	}
	return false
}

// subfolder adds the mail of a directory within another one, which outer describes.
func (t *tree) subfolder(path, name string, levels []string, outer nesting) error {
	inner := func(name string) []string { return append(slices.Clip(levels), name) }
	switch {
	case outer == inMaildir && t.maildirPart(path, name):
		return nil
	case strings.HasPrefix(name, "."):
		if len(name) == 1 || !isMaildir(path) {
			t.examine(path)
			return nil
		}
		decode := folderToName
		if _, err := os.Stat(filepath.Join(filepath.Dir(path), evolutionFile)); err == nil {
			decode = evolutionToName
		}
		t.maildirPlus(path, below(t.name(levels), decode(name[1:])))
		return nil
	case strings.HasSuffix(name, ".mozmsgs"):
		t.leaveOut(path, searchable)
		return nil
	case strings.HasSuffix(name, ".sbd"): // subfolders of Thunderbird's folder with the same name
		return t.folder(path, inner(t.shownName(strings.TrimSuffix(path, ".sbd"))), outer)
	case isPackage(path):
		return t.packaged(path, inner(strings.TrimSuffix(name, filepath.Ext(name))))
	}
	return t.folder(path, inner(name), outer)
}

// messages adds a mailbox that consists of files with one message each.
func (t *tree) messages(levels []string, files []messageFile) {
	if len(files) == 0 {
		return
	}
	slices.SortFunc(files, byNumber)
	f := Folder{Name: t.name(levels), Items: t.root.messageItems(files)}
	for _, m := range files {
		f.Size += m.size
	}
	t.add("message files", f)
}

// file adds an mbox file. It returns an error if the file has another format.
func (t *tree) file(path string, info fs.FileInfo, levels []string) error {
	text, err := t.root.openText(path)
	if err != nil {
		return err
	}
	text.Close()
	if text.message {
		return errors.New("it looks like a single message: give it a name that ends in .eml")
	}
	name := t.shownName(path)
	if hasSuffixFold(name, ".mbox") {
		name = name[:len(name)-len(".mbox")]
	}
	t.add("mbox", t.root.mboxFolder(path, t.name(append(slices.Clip(levels), name)), info, t.options))
	return nil
}
