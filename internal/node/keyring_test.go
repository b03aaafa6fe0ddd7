package node

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
)

func TestDescribeKeys(t *testing.T) {
	a, b, c := cluster.NewKey().Fingerprint(), cluster.NewKey().Fingerprint(), cluster.NewKey().Fingerprint()
	got := describeKeys([]cluster.Member{
		{Name: "n1", Keys: []cluster.Fingerprint{b, a}},
		{Name: "n2", Self: true, Keys: []cluster.Fingerprint{a, c}},
	})
	want := []admin.ClusterKey{
		{Fingerprint: a.String(), Here: true, UsedBy: []string{"n2"}, HadBy: []string{"n1"}},
		{Fingerprint: c.String(), Here: true, HadBy: []string{"n2"}, MissingOn: []string{"n1"}},
		{Fingerprint: b.String(), UsedBy: []string{"n1"}, MissingOn: []string{"n2"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant\n%+v", got, want)
	}
}

// TestReplaceFile: replaceFile keeps the mode and symbolic links, and leaves no temporary file. A
// failure changes nothing.
func TestReplaceFile(t *testing.T) {
	dir := t.TempDir()
	real, link := filepath.Join(dir, "real"), filepath.Join(dir, "link")
	if err := os.WriteFile(real, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(real, 0o440); err != nil { // independent of the umask
		t.Fatal(err)
	}
	if err := os.Symlink("real", link); err != nil {
		t.Fatal(err)
	}
	if err := replaceFile(link, []byte("new")); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(real); err != nil || string(b) != "new" {
		t.Errorf("%q, %v", b, err)
	}
	if info, err := os.Stat(real); err != nil || info.Mode() != 0o440 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Error("the link is gone")
	}
	if list, err := os.ReadDir(dir); err != nil || len(list) != 2 {
		t.Errorf("%v, %v", list, err)
	}
	if err := replaceFile(filepath.Join(dir, "nowhere"), nil); err == nil {
		t.Error("a missing file was replaced")
	}
}

// TestKeysInText: a spoiled line removes its key, although the file is invalid, and adds no other.
func TestKeysInText(t *testing.T) {
	kept, spoiled, added := cluster.NewKey(), cluster.NewKey(), cluster.NewKey()
	text := added.String() + "\nLEAKED " + spoiled.String() + "\n" + kept.String() + "\n" + kept.String()
	got := keysInText([]cluster.Fingerprint{spoiled.Fingerprint(), kept.Fingerprint()}, text)
	if len(got) != 1 || got[0] != kept {
		t.Errorf("%d keys", len(got))
	}
}
