package transfer

import (
	"slices"
	"testing"
)

func TestSubscriptionNamesItsFolder(t *testing.T) {
	const mbox = mboxLine1 + emlText + "1\n\nx\n"
	for _, c := range []struct{ file, list, want string }{
		{`.example\2ecom/cur/1`, "V\t2\n\nexample\\2ecom\n", "example.com"},
		{`.A.B\2e/cur/1`, "V\t2\n\nA\tB\\2e\n", "A/B."},
		{`.example\2ecom/cur/1`, "example\\2ecom\n", "example.com"},
		{"A/example.com/cur/1", "V\t2\n\nA\texample.com\n", "A/example.com"},
		{"example.org", "example.org\n", "example.org"},
		{".INBOX.A/cur/1", "INBOX.A\n", "INBOX/A"},
		{".A/cur/1", "INBOX.A\n", "A"},
	} {
		for _, into := range []string{"", "Old"} {
			source := openFiles(t, map[string]string{c.file: mbox, "subscriptions": c.list}, Options{Into: into})
			want := below(into, c.want)
			if source.Folders[0].Name != want || !slices.Contains(source.Subscriptions, want) {
				t.Errorf("%s: got the folder %q and the subscriptions %q, want %q", c.file, source.Folders[0].Name, source.Subscriptions, want)
			}
		}
	}
}
