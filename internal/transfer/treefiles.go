package transfer

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// copyNames matches files that may have copies of mail, for example the files that Thunderbird
// creates while it compacts a folder.
var copyNames = []string{".*", "*.msf", "nstmp*"}

// usedNames lists the index files that the import reads.
var usedNames = []string{
	uidListFile, aclFile, keywordsFile, subscriptionsFile, // Dovecot
	courierFile, courierUIDs,
	mhSequencesFile,
	evolutionFile,
	"folderCache.json", // Thunderbird
}

// isUsed reports whether a file is an index that the import reads.
func isUsed(path, name string) bool {
	if folder, ok := strings.CutSuffix(path, mozillaIndexName); ok {
		_, err := os.Stat(folder)
		return err == nil
	}
	return slices.Contains(usedNames, name)
}

// indexNames matches files without mail that mail programs and operating systems create in mail
// folders.
var indexNames = []string{
	"*.dat", "*.html", "*.json", "*.sqlite", "*.sqlite-*", "*.plist", "*.lock", "*.log", "*.ini", "*.db", "table_of_contents",
	"dovecot*", "subscriptions", "maildirfolder", "courierimap*", "mailfilter", "*.emlxpart",
	"*.cmeta", "*.ibex.*", "*.ev-summary*", "cyrus.*", "*.csv", "*.xml", "context", // of MH
}

// cyrusIndex is the file in which Cyrus keeps the flags of a folder.
const cyrusIndex = "cyrus.index"

// notMail reports whether the name and size of a file mean that it contains no mail. In rare cases
// the file is an mbox nevertheless: see holdsMbox. An empty file may stand for an empty mail
// folder, but only if it has no extension or the extension .mbox.
func notMail(name string, size int64) bool {
	ext := strings.ToLower(filepath.Ext(name))
	emptyNonFolder := size == 0 && ext != "" && ext != ".mbox" && !isMessageName(name)
	return emptyNonFolder || matches(name, copyNames) || matches(name, indexNames)
}

func matches(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := filepath.Match(pattern, strings.ToLower(name)) // fails only for invalid patterns
		return ok
	})
}

// holdsMbox reports whether a file is an mbox although its name looks like that of an index file or
// a single message. People give mail folders names such as "dovecot", "cron.log" or "2015".
func (root sourceRoot) holdsMbox(path, name string) bool {
	message := isMessageName(name)
	if matches(name, copyNames) || !message && !matches(name, indexNames) {
		return false
	}
	text, err := root.openText(path)
	if err != nil {
		return false // reading the message reports the error
	}
	defer text.Close()
	head := make([]byte, len(fromPrefix))
	if n, _ := text.ReadAt(head, 0); string(head[:n]) != fromPrefix {
		return false
	}
	messages := 0
	for _, err := range mboxEntries(text) {
		if err == nil {
			messages++
		}
		if messages > 1 || messages == 1 && !message { // some programs save the From line with a message
			return true
		}
	}
	return false
}

// isMessageName reports whether the name of a file means that it has a single message. Such names
// end in .eml or .emlx, or are numbers, as in MH folders. In Cyrus, a dot follows the number.
func isMessageName(name string) bool {
	return hasSuffixFold(name, eml) || hasSuffixFold(name, emlx) || strings.Trim(strings.TrimSuffix(name, "."), "0123456789") == ""
}

// isPackage reports whether a directory is a mailbox of Apple Mail. Such a directory may contain other
// mailboxes.
func isPackage(path string) bool {
	return hasSuffixFold(path, ".mbox") || hasSuffixFold(path, ".imapmbox")
}

// packaged adds a mailbox of Apple Mail. If the mailbox was exported, it has a single file with the
// name "mbox". Otherwise it has a file for each message, in several levels of directories.
func (t *tree) packaged(path string, levels []string) error {
	var messages []messageFile
	err := filepath.WalkDir(path, func(full string, e fs.DirEntry, err error) error {
		switch {
		case t.ctx.Err() != nil:
			return t.ctx.Err()
		case err != nil:
			t.doubt(full, err)
			return nil // continue after an unreadable directory
		case e.IsDir() && full != path && isPackage(full):
			name := strings.TrimSuffix(e.Name(), filepath.Ext(e.Name()))
			if err := t.packaged(full, append(slices.Clip(levels), name)); err != nil {
				return err
			}
			return filepath.SkipDir
		case e.IsDir() && e.Name() == "Attachments":
			t.leaveOut(full, "only attachments of incomplete messages")
			return filepath.SkipDir
		case e.IsDir():
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(path, full)
		switch {
		case err != nil:
			return err
		case relative == "mbox":
			if text, err := t.root.openText(full); err != nil {
				t.doubt(full, err)
			} else {
				text.Close()
				t.add("mbox", t.root.mboxFolder(full, t.name(levels), info, t.options))
			}
		case isMessageName(e.Name()):
			messages = append(messages, messageFile{t.root, full, relative, info.Size()})
		case notMail(e.Name(), info.Size()):
			t.examine(full)
		default:
			t.doubt(full, errFormat)
		}
		return nil
	})
	if err == nil {
		t.messages(levels, messages)
	}
	return err
}

// mozillaAccounts returns the directory of each account in a Thunderbird profile. It returns nil if
// path is not a profile.
func (root sourceRoot) mozillaAccounts(path string) (accounts []string) {
	if _, err := os.Stat(filepath.Join(path, "prefs.js")); err != nil {
		return nil
	}
	for _, kind := range []string{"Mail", "ImapMail"} {
		entries, _ := root.readDir(filepath.Join(path, kind)) // a profile may lack one of the two
		for _, e := range entries {
			if e.IsDir() {
				accounts = append(accounts, filepath.Join(path, kind, e.Name()))
			}
		}
	}
	return accounts
}

// mozilla adds the accounts of a Thunderbird profile. If several accounts have mail, each of them
// gets its own parent mailbox.
func (t *tree) mozilla(accounts []string) error {
	var full []string
	for _, path := range accounts {
		probe := tree{ctx: t.ctx, root: t.root}
		if err := probe.folder(path, nil, outsideMaildir); err != nil {
			return err
		}
		hasMail := slices.ContainsFunc(probe.folders, func(f Folder) bool { return f.Size > 0 })
		mayHaveMail := slices.ContainsFunc(probe.leftOut, func(l LeftOut) bool { return l.Mail })
		if hasMail || mayHaveMail {
			full = append(full, path)
		}
	}
	for _, path := range full {
		var levels []string
		if len(full) > 1 {
			levels = []string{filepath.Base(path)}
		}
		if err := t.folder(path, levels, outsideMaildir); err != nil {
			return err
		}
	}
	return nil
}
