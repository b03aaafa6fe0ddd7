package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestAuthTestInLockout: while a wrong password delays the logins of a user, auth test says so, even if
// it gets the right password.
func TestAuthTestInLockout(t *testing.T) {
	addr := freeAddr(t)
	_, file := folder(t, "")
	write(t, file, strings.Replace(testConfig, "[auth]\n", "[auth]\nthrottle_base = \"1m\"\nthrottle_max = \"1m\"\n", 1)+
		fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = \"imap\"\n[imap]\nplaintext_auth = \"loopback\"\n", addr))
	start(t, "serve", "-c", file).await("serving")
	addAda(t, file)
	test := func(args ...string) (string, int) {
		code, out := tryImapd("secret\n", append([]string{"auth", "test", "ada", "--password-stdin", "-c", file}, args...)...)
		return out, code
	}
	if out, code := test(); code != 0 || !strings.Contains(out, "the password is right") || strings.Contains(out, "locked out") {
		t.Errorf("before: exit code %d, %s", code, out)
	}

	dialIMAP(t, addr).do("LOGIN ada wrong", "NO")
	for _, args := range [][]string{nil, {"--address", "127.0.0.1"}} {
		out, code := test(args...)
		if code != exitFailure || !strings.Contains(out, "the password is right") || !strings.Contains(out, "locked out now") || !strings.Contains(out, "at 127.0.0.1 is checked in ") {
			t.Errorf("%v: exit code %d, %s", args, code, out)
		}
	}
	if out, code := test("--address", "192.0.2.1"); code != 0 || strings.Contains(out, "locked out") {
		t.Errorf("at another address: exit code %d, %s", code, out)
	}
	if _, code := test("--address", "nowhere"); code != exitUsage {
		t.Errorf("an invalid address: exit code %d", code)
	}
	out, _ := test("--json")
	var r loginTest
	if err := json.Unmarshal([]byte(out), &r); err != nil || r.OK || len(r.Lockouts) != 1 || r.Lockouts[0].Wait <= 0 {
		t.Errorf("%+v, %v", r, err)
	}
}
