package console

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

func TestQuestionOfMove(t *testing.T) {
	const noCopy, stop, harmless = "No mail is copied.", `First stop it with "kill -9"`, "reconnect automatically"
	for name, c := range map[string]struct {
		hangs, unanswered bool
		targetHangs       bool
		moved, configured string
		target, want      string
	}{
		"within the pool":         {target: "pool/b:993", want: harmless},
		"from a hanging server":   {hangs: true, target: "pool/b:993", want: stop},
		"to a hanging server":     {targetHangs: true, target: "pool/b:993", want: "pool/b:993 hangs"},
		"from unanswered work":    {unanswered: true, target: "pool/b:993", want: stop},
		"to the same server":      {hangs: true, target: "pool/a:993", want: "already"},
		"to another upstream":     {target: "other/c:993", want: noCopy},
		"back to another one":     {moved: "pool/a:993", configured: "other", want: noCopy},
		"back within the pool":    {moved: "pool/a:993", configured: "pool", want: "stays the same"},
		"back without any choice": {want: "stays the same"},
	} {
		t.Run(name, func(t *testing.T) {
			pool, b := onTwoServers(t, admin.UpstreamServer{State: "up", Hanging: c.hangs}, admin.UpstreamServer{State: "up", Hanging: c.targetHangs})
			pool.moved = c.moved
			pool.change = func(u *admin.UserServer) {
				u.Unanswered = c.unanswered
				u.Configured = c.configured
			}
			others := slices.DeleteFunc([]string{noCopy, stop, harmless}, func(text string) bool { return text == c.want })
			b.get("/servers?user="+ada).press("Move", "server", c.target).sees(c.want).misses(others...)
		})
	}
}

func TestResultOfMove(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "up"})
	move := func(target string) *browser {
		return b.get("/servers?user="+ada).press("Move", "server", target).press("Move the user")
	}
	move("").sees("The user stays on pool/a:993.").misses("moved")
	move("pool/a:993").sees("The user stays on pool/a:993.").misses("moved")
	move("").sees("Starling chooses the backend again.")
	pool.change = func(u *admin.UserServer) {
		if u.Moved == "pool/b:993" {
			u.Address = "b:993"
			u.UnansweredAt = []string{"pool/a:993"}
		}
	}
	move("pool/b:993").sees("The user is moved to pool/b:993.", "pool/a:993 has not answered", "on two backends").misses("stays")
}

func TestMoveOfADomain(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "up"})
	pool.change = func(u *admin.UserServer) { u.WithDomain = true }
	b.get("/servers?user="+ada).press("Move", "server", "pool/b:993").sees("All users of the domain move together.")
}

func TestMoveAgainstALookup(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "up"})
	pool.change = func(u *admin.UserServer) { u.OutsidePool = true }
	question := b.get("/servers?user="+ada).press("Move", "server", "pool/b:993").sees("has no effect")
	question.press("Move the user").sees("has no effect").misses("as soon as", "not moved there yet")
}

func TestMovePreselectsTheChosenPlace(t *testing.T) {
	pool, b := onTwoServers(t, admin.UpstreamServer{State: "up"}, admin.UpstreamServer{State: "up"})
	if strings.Contains(b.get("/servers?user="+ada).raw, " selected") {
		t.Error("a server is selected, although nobody has chosen one")
	}
	for _, place := range []string{"pool/b:993", "pool"} {
		pool.moved = place
		b.get("/servers?user=" + ada).find(`<option value="` + place + `" selected>`)
	}
}
