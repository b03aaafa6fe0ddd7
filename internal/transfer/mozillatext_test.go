package transfer

import (
	"fmt"
	"testing"
)

// TestMozillaText: text within a message may look like another message, which Thunderbird's index
// does not contain. This text must not count as a deleted message.
func TestMozillaText(t *testing.T) {
	const mbox = "From - Fri Jan  2 03:04:05 2015\nSubject: 1\n\nHe wrote:\n\nFrom ann@example.org Fri Jan  2 03:04:05 2015\nSubject: 2\n\ny\n\n"
	msf := fmt.Sprintf(`< <(a=c)> (80=ns:msg:db:row:scope:msgs:all)(88=flags)(9F=ns:msg:db:row:scope:dbfolderinfo:all)(A3=folderSize)(A4=expungedBytes)(B1=storeToken)>
{1:^80 {(k^96:c)(s=9)} [1(^B1=0)(^88=1)]}
{1:^9F {(k^A0:c)(s=9u)} [1(^A3=%x)(^A4=10)]}
`, len(mbox))
	got, report, _ := imported(t, map[string]string{"Work": mbox, "Work.msf": msf}, Options{})
	if len(got) != 1 || report.Complete() {
		t.Errorf("%q %+v", got, report)
	}
}
