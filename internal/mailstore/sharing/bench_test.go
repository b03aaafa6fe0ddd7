package sharing

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// BenchmarkTable builds a table with 100,000 rights: 10,000 users have rights on ten mailboxes
// each. It reports the memory of the table.
func BenchmarkTable(b *testing.B) {
	acl := func() (acl mailbox.ACL) {
		for user := range 10_000 {
			to := mailbox.AccountID{1, byte(user), byte(user >> 8)}
			name := fmt.Sprintf("user%d@example.org", user)
			for i := range 10 {
				owner := (user + i) % 10_000
				acl.Grants = append(acl.Grants, mailbox.Grant{Mailbox: mailbox.ID{byte(i), byte(owner), byte(owner >> 8)}, Owner: mailbox.AccountID{2, byte(owner), byte(owner >> 8)},
					OwnerName: fmt.Sprintf("owner%d@example.org", owner), To: mailbox.Grantee{User: to}, ToName: name, Rights: mailbox.RightLookup | mailbox.RightRead})
			}
		}
		return acl
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	t := NewTable(acl())
	runtime.GC()
	runtime.ReadMemStats(&after)
	list := acl()
	for b.Loop() {
		NewTable(list)
	}
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/1e6, "MB")
	runtime.KeepAlive(t)
}

// BenchmarkReplace changes the rights that one of many users has given. The time must not depend on
// the number of users.
func BenchmarkReplace(b *testing.B) {
	for _, users := range []int{100, 100_000} {
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			var acl mailbox.ACL
			for i := range users {
				n := mailbox.ID{byte(i), byte(i >> 8), byte(i >> 16)}
				acl.Grants = append(acl.Grants, mailbox.Grant{Mailbox: n, Owner: mailbox.AccountID(n), OwnerName: fmt.Sprintf("owner%d@example.org", i),
					To: mailbox.Grantee{User: mailbox.AccountID{1, n[0], n[1], n[2]}}, ToName: fmt.Sprintf("user%d@example.org", i), Rights: mailbox.RightRead})
			}
			t := NewTable(acl)
			part := mailbox.ACL{Grants: acl.Grants[:1]}
			for b.Loop() {
				t = t.replace([]mailbox.AccountID{part.Grants[0].Owner}, part)
			}
		})
	}
}

// BenchmarkRights asks for the rights of a user on a mailbox.
func BenchmarkRights(b *testing.B) {
	u, box := User{Account: mailbox.AccountID{1}, Name: "alice@example.org"}, mailbox.ID{1}
	t := NewTable(mailbox.ACL{Grants: []mailbox.Grant{{Mailbox: box, Owner: mailbox.AccountID{2}, OwnerName: "bob", To: mailbox.Grantee{User: u.Account}, ToName: u.Name, Rights: mailbox.RightRead}}})
	b.ReportAllocs()
	for b.Loop() {
		if t.Rights(u, mailbox.AccountID{2}, box) != mailbox.RightRead {
			b.Fatal("wrong rights")
		}
	}
}
