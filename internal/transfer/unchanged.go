package transfer

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/starling-mail/starling/mailbox"
)

// A stamp is the size of a file, and its mtime and ctime in nanoseconds. A file of a Maildir with the same name and
// stamp counts as unchanged. The ctime is needed because programs set the mtime, and some use a name again.
type stamp [3]int64

// stampOf returns zero after an error.
func stampOf(path string) stamp {
	var info unix.Stat_t
	if unix.Stat(path, &info) != nil {
		return stamp{}
	}
	return stamp{info.Size, info.Mtim.Nano(), info.Ctim.Nano()}
}

type stampedFile struct {
	file  string // Item.File
	stamp stamp
}

// fileSums has the Sum of the message in each file.
type fileSums map[stampedFile]string

// addFiles adds the files of a Maildir that were imported into the mailbox.
func (j *Journal) addFiles(files fileSums, box mailbox.ID) {
	for key, e := range j.done[box] {
		if e.Stamp != (stamp{}) {
			file, sum, _ := strings.CutLast(key, "/")
			files[stampedFile{file, e.Stamp}] = sum
		}
	}
}

// lacksStamp reports whether a message was imported with another stamp, or by a release that recorded none.
func (j *Journal) lacksStamp(box mailbox.ID, item Item) bool {
	e, imported := j.done[box][item.Key]
	return imported && e.Stamp != item.stamp && item.stamp != (stamp{})
}

// renewStamps gives imported messages other stamps, by Key.
func (j *Journal) renewStamps(box mailbox.ID, stamps map[string]stamp) {
	for key, renewed := range stamps {
		e, imported := j.done[box][key]
		if imported {
			e.Stamp = renewed
			j.done[box][key] = e
		}
	}
}
