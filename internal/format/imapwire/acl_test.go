package imapwire

import "testing"

func TestACL_RFC4314_3(t *testing.T) {
	runParse(t, []parseTest{
		{`SETACL inbox Bob lr`, SetACL{Mailbox: "INBOX", Identifier: "Bob", Rights: "lr"}},
		{`SETACL x "b b" ""`, SetACL{Mailbox: "x", Identifier: "b b"}},
		{`SETACL x bob +lr`, SetACL{Mailbox: "x", Identifier: "bob", Op: AddRights, Rights: "lr"}},
		{`SETACL x -bob -`, SetACL{Mailbox: "x", Identifier: "-bob", Op: RemoveRights}},
		{`SETACL x bob`, nil},
		{`SETACL x bob lr x`, nil},
		{`DELETEACL x bob`, [2]string{"x", "bob"}},
		{`LISTRIGHTS x`, nil},
		{`MYRIGHTS x`, "x"},
		{`GETACL x y`, nil},
		{`LIST "" % RETURN (MYRIGHTS)`, List{Patterns: []string{"%"}, Extended: true, MyRights: true}},
	})
	var e Encoder
	e.ACL("Wörk", []ACLEntry{{"bob", "lr"}, {"b b", ""}})
	e.ListRights("x", "bob", "", "lr")
	e.MyRights("x", "lr")
	want := "* ACL \"W&APY-rk\" bob lr \"b b\" \"\"\r\n* LISTRIGHTS \"x\" bob \"\" l r\r\n* MYRIGHTS \"x\" lr\r\n"
	if got := string(e.Buf); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
