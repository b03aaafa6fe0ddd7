package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// FuzzMbox checks that the messages of an mbox file do not overlap, that none extends beyond the
// file, and that each has the size in its Item.
func FuzzMbox(f *testing.F) {
	const day = "From a Fri Jan  2 03:04:05 2015\n"
	f.Add(day+"Status: R\n\nx\n\n"+day+"\n>From y\n", false)
	f.Add(day+"X-Mozilla-Status: 0009\nX-Keywords: a b\n c\n\n\n"+day, true)
	f.Add("From \r\n\r\n"+day+"\n>>From \n", true)
	f.Fuzz(func(t *testing.T, text string, mboxo bool) {
		end := int64(0)
		for e, err := range mboxEntries(strings.NewReader(text)) {
			if _, doubt := errors.AsType[*Doubt](err); doubt {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if e.start < end || e.end < e.start || e.end > int64(len(text)) {
				t.Fatalf("entry %+v, but the previous one ends at %d and the file at %d", e, end, len(text))
			}
			end = e.end
		}
		for item, err := range mboxOf(text, mboxo).items() {
			if _, doubt := errors.AsType[*Doubt](err); doubt {
				continue
			}
			if _, skipped := errors.AsType[*Skipped](err); skipped {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			r, err := item.Open()
			if err != nil {
				t.Fatal(err)
			}
			if n, err := io.Copy(io.Discard, r); n != item.Size || err != nil {
				t.Fatalf("the message has %d bytes, but its Item says %d: %v", n, item.Size, err)
			}
		}
	})
}

// FuzzUIDList checks that no UID is 0, and that all UIDs are lower than the next UID. The only
// exception is the highest possible UID.
func FuzzUIDList(f *testing.F) {
	f.Add("3 V1275660208 N25022 G3085f01b7f11094c501100008c4a11c1\n25006 W1394 :1276528487.M364837P9451.kurkku,S=1355:2,S\n")
	f.Add("1 7 12\n5 a\n11 b:2,S\n")
	f.Fuzz(func(t *testing.T, text string) {
		list, err := readUIDList(strings.NewReader(text))
		if err != nil {
			return
		}
		for name, uid := range list.UIDs {
			if name == "" || strings.Contains(name, ":") || uid == 0 || uid >= list.Next && uid != 1<<32-1 {
				t.Errorf("%q has UID %d, but the next UID is %d", name, uid, list.Next)
			}
		}
	})
}

// FuzzMaildirName checks that any file name gives valid flags and keywords, and that an export
// preserves them.
func FuzzMaildirName(f *testing.F) {
	f.Add("0 $Label1\n25 x\n", "1600000001.M1P1.host,S=17:2,DFPRSTabz")
	f.Add("1 bad(word\n-1 a\n", "a:2,")
	f.Fuzz(func(t *testing.T, keywords, name string) {
		words, err := readKeywords(strings.NewReader(keywords))
		if err != nil {
			return
		}
		base, flags := parseMaildirName(name, maildirKeywordList{letters: words})
		var table keywordTable
		info := table.info(flags) // assigns letters to the keywords
		var written strings.Builder
		written.Write(table.file())
		words, err = readKeywords(strings.NewReader(written.String()))
		if err != nil {
			t.Fatal(err)
		}
		if again, same := parseMaildirName(base+":"+info, maildirKeywordList{letters: words}); again != base || same != flags {
			t.Errorf("%q %+v became %q %+v", base, flags, again, same)
		}
	})
}

// FuzzFolderName checks that every folder gets a valid mailbox name.
func FuzzFolderName(f *testing.F) {
	f.Add("Sent.2020")
	f.Add("Entw&APw-rfe.a&AC4-b")
	f.Add("INBOX..\xff%*/")
	f.Add("._2E_FF_2F")
	f.Fuzz(func(t *testing.T, folder string) {
		if len(folder) > 200 || strings.Count(folder, ".") >= mailbox.MaxNameDepth {
			return
		}
		if name := evolutionToName(folder); mailbox.CheckName(name) != nil {
			t.Fatalf("%q becomes the invalid name %q", folder, name)
		}
		name := folderToName(folder)
		if err := mailbox.CheckName(name); err != nil {
			t.Fatalf("%q: %v", name, err)
		}
		if back := folderToName(strings.TrimPrefix(nameToFolder(name), ".")); nameToFolder(name) != "" && back != name {
			t.Errorf("%q becomes the folder %q, which becomes %q", name, nameToFolder(name), back)
		}
		if _, err := parseSubscriptions(strings.NewReader(folder), false, func(string) bool { return false }); err != nil && len(folder) < maxIndexLine {
			t.Fatal(err)
		}
	})
}

// FuzzMHSequences checks that each number of a sequence is found, although ranges may overlap.
func FuzzMHSequences(f *testing.F) {
	f.Add("unseen: 3 5-7 6-9\n 12\n")
	f.Add("unseen: 1-4 2\nUnseen: 4-5\ncur: 7")
	f.Fuzz(func(t *testing.T, text string) {
		flags, err := parseMHFlags(strings.NewReader(text))
		if err != nil || strings.Count(text, ":") != 1 {
			return
		}
		before, numbers, _ := strings.Cut(text, ":")
		if strings.Contains(before, "\n") { // numbers before the first name belong to no sequence
			return
		}
		for word := range strings.FieldsSeq(numbers) {
			from, to, _ := strings.Cut(word, "-")
			for _, number := range []string{from, cmp.Or(to, from)} {
				n, _ := strconv.Atoi(number)
				for name, s := range flags {
					if !s.Contains(imap.UID(n + 1)) {
						t.Errorf("%d is not in the sequence %q: %v", n, name, s)
					}
				}
			}
		}
	})
}

// FuzzMork checks that readMork returns for any text, and that the columns of all rows have names.
func FuzzMork(f *testing.F) {
	f.Add("< <(a=c)>(80=s)(81=x)>\n<(90=v\\)$41)>{1:^80 {(k^96:c)(s=9)} [1(^81^90)(y=z)]}[-1:^80]")
	f.Add("[5:s(^")
	f.Fuzz(func(t *testing.T, text string) {
		for id, row := range readMork([]byte(text), "s") {
			if row == nil || len(id) > len(text) {
				t.Errorf("%q: %v", id, row)
			}
		}
	})
}

// FuzzEmlxEnd checks that the flags of any property list are valid.
func FuzzEmlxEnd(f *testing.F) {
	f.Add(`<plist><dict><key>flags</key><integer>8590195729</integer><key>date-received</key><real>1.5e9</real></dict></plist>`)
	f.Fuzz(func(t *testing.T, text string) {
		end, err := readEmlxEnd(strings.NewReader(text))
		if err != nil {
			return
		}
		if n := len(mailbox.NewFlags(end.flags...).List()); n != len(end.flags) {
			t.Errorf("%v became %d flags", end.flags, n)
		}
	})
}

// FuzzDecompress checks that no file causes a panic or allocates too much memory.
func FuzzDecompress(f *testing.F) {
	f.Add([]byte("Dovecot-LZ4\x0d\x2a\x9b\xc5\x00\x01\x00\x00\x00\x00\x00\x02\x10a"))
	f.Add([]byte("\x28\xb5\x2f\xfd\x04\x00\x01\x00\x00"))
	f.Add([]byte("BZh91AY&SY"))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := decompress(bufio.NewReader(bytes.NewReader(text)))
		if err == nil {
			_, err = io.Copy(io.Discard, io.LimitReader(r, 1<<20))
		}
		if compressionOf(text) == nil && err != nil {
			t.Error(err)
		}
	})
}
