package passthrough

import "testing"

// A space at the end of AUTH is no initial response (RFC 4954 §4, RFC 5034 §4).
func TestAuthWithTrailingSpace(t *testing.T) {
	smtp := newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250 AUTH PLAIN\n", "AUTH": "235 ok\n"})
	_, dial := start(t, Submission, smtp)
	c := dial()
	c.say("AUTH LOGIN ", "220 mail.example.org ESMTP ready\n334 VXNlcm5hbWU6\n")
	c.say("YWRh", "334 UGFzc3dvcmQ6\n")
	c.say("c2VjcmV0", "235 ok\n")
	dial().say("AUTH PLAIN "+plain+" ", "220 mail.example.org ESMTP ready\n235 ok\n")

	pop := newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK\n"})
	_, dial = start(t, POP3, pop)
	c = dial()
	c.say("AUTH PLAIN ", "+OK mail.example.org ready\n+ \n")
	c.say(plain, "+OK\n")
}
