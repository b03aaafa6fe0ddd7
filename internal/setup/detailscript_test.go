package setup

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

func TestDetailScriptSparesOwnMail(t *testing.T) {
	script, err := detailScript([]config.Mailbox{
		{Name: "Sent", Use: `\Sent`}, {Name: `Entwürfe "neu"`, Use: `\Drafts`}, {Name: "Spam", Use: `\Junk`}, {Name: "Lists"},
	})
	const want = `:is "to" ["Sent", "Drafts", "Trash", "Entwürfe \"neu\""] {`
	if err != nil || !strings.Contains(string(script), want) {
		t.Errorf("%v:\n%s", err, script)
	}
}
