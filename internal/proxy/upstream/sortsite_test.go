package upstream_test

import "testing"

// TestSortOnServer: the server sorts, once for each state of the mailbox. Starling sorts results that it
// must keep up to date.
func TestSortOnServer(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		c := s.client(0, "secret", appendTo("INBOX", "c"), appendTo("INBOX", "a"), "SELECT INBOX")
		step := func(command, want string, asked int) {
			t.Helper()
			c.ok(command, want)
			if sorts := s.heard("UID SORT"); sorts != asked {
				s.Errorf("%s: the server has sorted %d times, want %d", command, sorts, asked)
			}
		}
		step("SORT (SUBJECT) UTF-8 ALL", "* SORT 2 1\r\n", 2)
		step("SORT RETURN (MAX) (SUBJECT) UTF-8 ALL", "MAX 1\r\n", 0)
		c.ok(appendTo("INBOX", "b"))
		step("SORT (SUBJECT) UTF-8 ALL", "* SORT 2 3 1\r\n", 2)
		step("SORT RETURN (ALL UPDATE) (REVERSE SUBJECT) UTF-8 ALL", "ALL 1,3,2\r\n", 0)
	})
}
