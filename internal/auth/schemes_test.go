package auth

import (
	"encoding/hex"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/mailbox"
)

// foreignHashes are hashes of "secret1", made by Dovecot 2.3 and libxcrypt.
var foreignHashes = map[string]string{
	"{ARGON2ID}$argon2id$v=19$m=65536,t=3,p=1$ydup7+CHOaeTJ2ZY90e/rA$qOYt54GR+4VwdXXedgS1xFls6jIUFmDqo6BnmCAMXUg":                                  "ARGON2ID",
	"$argon2id$v=19$m=65536,t=3,p=1$ydup7+CHOaeTJ2ZY90e/rA$qOYt54GR+4VwdXXedgS1xFls6jIUFmDqo6BnmCAMXUg":                                            "ARGON2ID",
	"{ARGON2I}$argon2i$v=19$m=32768,t=4,p=1$b3qhUMkxRVsZDz6paHfeRA$91ldj2bwoTtXmsYA+ZHRQT4RjTbw+bZlczqd/VD05WY":                                    "ARGON2I",
	"{BLF-CRYPT}$2y$05$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK":                                                                      "BLF-CRYPT",
	"{CRYPT}$2y$05$ABeoGAo4huYfXOWaiQ37yuJ4cySG9Q5f5s5ozAYfY1QBMjx/un5aK":                                                                          "BLF-CRYPT",
	"$2y$10$h2zrjTodaiGYLqlc5OX3OOxyBbzNtcyDrOcGs34UR7CfJ.JUNpn5S":                                                                                 "BLF-CRYPT",
	"{SHA512-CRYPT}$6$X7sX4S.FxBcxC9Fc$hIB0pOASsxP/N3azAQNh5XJGV3vlh1j1BgSj7YOT.QD4Vf48/QlbZ.pe3GFxadmrUi.TVi71vLZDD.WSpWhwT1":                     "SHA512-CRYPT",
	"{sha256-crypt}$5$LS/aVV5MVftLUlWx$mznNS0K0EtDg8UurkBxkYnw.eqHNLc4x3QyZ.Fj0Ij6":                                                                "SHA256-CRYPT",
	"$1$zgA/fL6P$SGZiVwb5GtUZYsE6VW0dE1":                                                                                                           "MD5-CRYPT",
	"{MD5}$1$zgA/fL6P$SGZiVwb5GtUZYsE6VW0dE1":                                                                                                      "MD5-CRYPT",
	"{MD5}5S2YxFmBmhF3WTbY37t5KQ==":                                                                                                                "PLAIN-MD5",
	"{MD5}e52d98c459819a11775936d8dfbb7929":                                                                                                        "PLAIN-MD5",
	"{PLAIN-MD5}5S2YxFmBmhF3WTbY37t5KQ==":                                                                                                          "PLAIN-MD5",
	"$1$p-q#$GJAhLCLIepOoY03mZ4V8G0":                                                                                                               "MD5-CRYPT",
	"$5$a{b}~\"@%$zCnNw.o4bhBoJlNOlOQqk7aiaRH9M0Hv2gfE4Vh.wy2":                                                                                     "SHA256-CRYPT",
	"$6$ab+cd=ef$B/.TdM2M/c..B7bDRJK2y0lJLKQX1Wy9sVhgA0R7bk87oEBp8G5rn9UgQC8K4dB.scDmq4EoEURRPhY78VQyM/":                                           "SHA512-CRYPT",
	"{CRYPT}$y$j9T$F5Jx5fExrKuPp53xLKQ..1$xK.TYNPZxd2NOjHXzAMNhXrXfCKspvwTX/rlD1mlcg.":                                                             "CRYPT",
	"{SSHA}MksjCghFoI9OBpvue+eoak/lfYlsv4I3":                                                                                                       "SSHA",
	"{SSHA.HEX}b2576bef4bc8f010326b2bc7dd89fb5ddabc2188ba090c7e":                                                                                   "SSHA",
	"{SSHA256}bjiQ6YZW2i3zSHnLakiuXfb87lXIApHhaUBlqkRMrv90aZBA":                                                                                    "SSHA256",
	"{SSHA512}oIVx4VyNMvsTBHI64yMtv7uxhv1J91B71v0eopTKYOPOKMZRcU3XXUpuMkpCw2qkWkifuN6CovXoo+dOlPQ1wtTyzaY=":                                        "SSHA512",
	"{SHA}AMr9EmGC6KnnwBuy8N/QBJa+ck8=":                                                                                                            "SHA",
	"{SHA1.b64}AMr9EmGC6KnnwBuy8N/QBJa+ck8":                                                                                                        "SHA1",
	"{SHA256}WxFhjC5EAnh30M0JIe0Wa58Xb1BYf8kedTTdKUbbd9Y=":                                                                                         "SHA256",
	"{SHA512.HEX}1c3e9787e63aa086675efe17a9b2b1adbeaddd19283d8bfe364a8e044f0cc24b2cb804d1136685069f0d9bd929fd79f96b89762a2f10917e6a21495b5d080ee1": "SHA512",
	"{SHA512}1c3e9787e63aa086675efe17a9b2b1adbeaddd19283d8bfe364a8e044f0cc24b2cb804d1136685069f0d9bd929fd79f96b89762a2f10917e6a21495b5d080ee1":     "SHA512",
	"{SMD5}Lc6Dh9DqezZKP1+lwxj6bUmgLgA=":                                                                                                           "SMD5",
	"{LDAP-MD5}5S2YxFmBmhF3WTbY37t5KQ==":                                                                                                           "LDAP-MD5",
	"{PLAIN-MD5}e52d98c459819a11775936d8dfbb7929":                                                                                                  "PLAIN-MD5",
	"{PBKDF2}$1$.EW8Kv/mj1x9TuKy$5000$10c05907c313268fc0aa35932b137ebbf25afc1c":                                                                    "PBKDF2",
	"{SCRAM-SHA-256}4096,0k7e2VhkUFeZb+e/ZAKSRA==,MENikiCeRdPcr5Rku29tYtUwXHFqX4xeV+ZdtPlcQls=,EJl6GEzg1duNnue5rVfyWwmk52fBKnTSQ7G1Ieun2jY=":       "SCRAM-SHA-256",
	"{SCRAM-SHA-1}4096,cIY0Ydmw1AzOHCjajWiL8Q==,1vwwKBs4oJ8SJ3HgirSe68LLrEw=,4AmJb6VQkaK+1BpIkzvlzSN7Ags=":                                         "SCRAM-SHA-1",
}

// TestForeignHashes: a hash of each scheme can be verified, and its stored form can be parsed
// again.
func TestForeignHashes(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	h := newTestHasher(t)
	verified := make(map[string]bool) // several spellings have one stored form
	for text, scheme := range foreignHashes {
		s, err := ParseSecret(text)
		if err != nil || s.Scheme() != scheme || s.Password != "" || !LooksHashed(text) {
			t.Errorf("%s: scheme %q, %v", text, s.Scheme(), err)
			continue
		}
		if again, err := ParseSecret(s.Hash); again != s || err != nil {
			t.Errorf("%s is read back as %s, %v", s.Hash, again.Hash, err)
		}
		if !h.Outdated(s.Hash) {
			t.Errorf("%s stays for ever", s.Hash)
		}
		if verified[s.Hash] {
			continue
		}
		verified[s.Hash] = true
		for password, want := range map[string]bool{"secret1": true, "secret2": false, "": false, "Secret1": false} {
			if got, err := h.Verify(t.Context(), s.Hash, password); got != want || err != nil {
				t.Errorf("%s with %q: %v, %v", s.Hash, password, got, err)
			}
		}
	}
}

// TestDoveadm: hashes that Dovecot's tool doveadm has made can be verified, for passwords of all
// lengths.
func TestDoveadm(t *testing.T) {
	testhost.NeedReal(t)
	h := newTestHasher(t)
	for i, scheme := range []string{"BLF-CRYPT", "SHA512-CRYPT", "SHA256-CRYPT", "MD5-CRYPT", "SSHA512", "PBKDF2", "SCRAM-SHA-256", "ARGON2I"} {
		for _, password := range []string{"x", "Grüße, с приветом", strings.Repeat("0123456789", 7) + "ab", strings.Repeat("é", 40+i)} {
			out, err := exec.CommandContext(t.Context(), "doveadm", "pw", "-s", scheme, "-p", password).Output()
			if err != nil {
				t.Fatal(scheme, err)
			}
			s, err := ParseSecret(strings.TrimSpace(string(out)))
			if err != nil {
				t.Fatal(scheme, err)
			}
			if ok, err := h.Verify(t.Context(), s.Hash, password); !ok || err != nil {
				t.Errorf("%s of %q: %v, %v", scheme, password, ok, err)
			}
			if ok, _ := h.Verify(t.Context(), s.Hash, "y"+password); ok {
				t.Errorf("%s of %q fits another password", scheme, password)
			}
		}
	}
	// Dovecot can read the hashes that are exported.
	own, err := h.Hash(t.Context(), "secret1")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "doveadm", "pw", "-t", "{ARGON2ID}"+own, "-p", "secret1").CombinedOutput(); err != nil {
		t.Errorf("%s: %v: %s", own, err, out)
	}
}

// A hash from another server belongs to the bytes that the user typed there, without the
// normalisation of RFC 8265.
func TestForeignAccents(t *testing.T) {
	h := newTestHasher(t)
	const decomposed, composed = "e\u0301\u00a0x", "\u00e9 x"
	for _, c := range []struct {
		hashed, typed string
		want          bool
	}{{decomposed, decomposed, true}, {composed, composed, true}, {composed, decomposed, true}, {decomposed, "e x", false}, {"J\xf6rg", "J\xf6rg", true}} {
		sum := schemes["SHA"].digest()
		sum.Write([]byte(c.hashed))
		f, err := schemes["SHA"].parseDigest("SHA", "HEX", hex.EncodeToString(sum.Sum(nil)))
		if err != nil {
			t.Fatal(err)
		}
		if ok, err := h.Verify(t.Context(), f.String(), c.typed); ok != c.want || err != nil {
			t.Errorf("%q with %q: %v, %v", c.hashed, c.typed, ok, err)
		}
	}
}

// TestRefusedHashes: a text with a scheme never becomes a plain-text password, the cost of a hash
// is limited, and no error repeats a part of the text.
func TestRefusedHashes(t *testing.T) {
	const key43, key86 = "mznNS0K0EtDg8UurkBxkYnw.eqHNLc4x3QyZ.Fj0Ij6", "hIB0pOASsxP/N3azAQNh5XJGV3vlh1j1BgSj7YOT.QD4Vf48/QlbZ.pe3GFxadmrUi.TVi71vLZDD.WSpWhwT1"
	h := newTestHasher(t)
	for text, want := range map[string]string{
		"secret": "neither", "{}x": "neither", "{a b}x": "neither", "{hunter2}x": "unknown scheme", "{hunter2.HEX}00": "unknown scheme",
		"{CRAM-MD5}00": "CRAM-MD5", "{CRYPT}oQxSxes3zR.tQ": "DES", "{SHA.ROT13}hunter2": "unknown encoding",
		"{SHA}hunter2": "damaged", "{SHA}": "damaged", "{SHA.HEX}hunter2": "damaged", "{SSHA}AMr9EmGC6KnnwBuy": "damaged",
		"{SSHA}" + strings.Repeat("A", 200): "damaged", "{SSHA}" + strings.Repeat("A", 1<<20): "damaged",
		"$": "DES", "$$": "unknown kind", "$9$hunter2$x": "unknown kind", "$2x$05$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK": "unknown kind",
		"$2y$05$hunter2": "damaged",
		"$2y$15$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK": "too expensive",
		"$2y$31$aqbxscDz1wpTKZibNWrnVertHgUTNXnuXTHw.I5f4b/AV5WxlgyGK": "too expensive",
		"$6$rounds=999999999$LS/aVV5MVftLUlWx$" + key86:                "too expensive",
		"$6$rounds=99999999999999999999$LS/aVV5M$" + key86:             "damaged",
		"$6$rounds=1$LS/aVV5MVftLUlWx$" + key86:                        "damaged",
		"$5$rounds=1000001$LS/aVV5MVftLUlWx$" + key43:                  "too expensive",
		"$5$LS/aVV5MVftLUlWxx$" + key43:                                "damaged",
		"$5$LS/aVV5MVftLUlWx$" + key86:                                 "damaged",
		"$5$LS/aVV5MVftLUlWx$" + key43 + "$":                           "damaged",
		"$1$123456789$SGZiVwb5GtUZYsE6VW0dE1":                          "damaged",
		"$1$a!b$SGZiVwb5GtUZYsE6VW0dE1":                                "damaged",
		"$y$jZT$LS/aVV5M$" + key43:                                     "too expensive",
		"$y$j9T$LS/aVV5M$hunter2":                                      "damaged",
		"{PBKDF2}$1$salt$2000001$" + strings.Repeat("0", 40):           "too expensive",
		"{PBKDF2}$1$salt$0$" + strings.Repeat("0", 40):                 "damaged",
		"{SCRAM-SHA-256}2000001,AA==,AA==,AA==":                        "too expensive",
		"{SCRAM-SHA-256}4096,AA==,AA==,AA==":                           "damaged",
		"{ARGON2ID}$argon2id$v=19$m=1048577,t=1,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc": "too expensive",
		"{ARGON2I}$argon2i$v=19$m=hunter2,t=1,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc":   "damaged",
	} {
		s, err := ParseSecret(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") || s != (Secret{}) {
			t.Errorf("%.60s: %v", text, err)
		}
		if ok, err := h.Verify(t.Context(), text, "x"); ok || mailbox.KindOf(err) != mailbox.Corrupt {
			t.Errorf("%.60s: %v, %v", text, ok, err)
		}
	}
	for text, want := range map[string]string{"{PLAIN}a{b}": "a{b}", "{clear}": "", "{CLEARTEXT.b64}c2VjcmV0": "secret", "{PLAIN.HEX}4142": "AB"} {
		if s, err := ParseSecret(text); err != nil || s != (Secret{Password: want}) {
			t.Errorf("%s: %q, %v", text, s.Password, err)
		}
	}
	for text, want := range map[string]bool{
		"secret": false, "$ecret$1": false, "{}": false, "{a b}": false, "a{SHA}x": false, "$100 for you, and $200 for me!": false,
		"{x}": true, "$7$" + key43: true, "$md5,rounds=904$" + key43: true,
	} {
		if LooksHashed(text) != want {
			t.Errorf("%q looks hashed: %v", text, !want)
		}
	}
}

// TestEqualTimes: a failed login takes the same time for an unknown user, for a hash with the
// parameters of new hashes, and for a hash from another server.
func TestEqualTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHasher(t)
		pause := func(odd time.Duration) time.Duration {
			start := time.Now() // hashing takes no time on the bubble's clock
			if err := h.disguise(t.Context(), "x", odd); err != nil {
				t.Error(err)
			}
			return time.Since(start) + odd
		}
		if got := pause(0); got != 0 {
			t.Errorf("%v without other hashes", got)
		}
		for _, odd := range []time.Duration{300 * time.Millisecond, 0, 5 * time.Millisecond, 300 * time.Millisecond} {
			if got := pause(odd); got != 300*time.Millisecond {
				t.Errorf("%v after a check of %v", got, odd)
			}
		}
	})
}

func FuzzParseSecret(f *testing.F) {
	for text := range foreignHashes {
		f.Add(text)
	}
	f.Add("{PLAIN.b64}c2VjcmV0")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := ParseSecret(text)
		if err != nil || s.Hash == "" {
			return
		}
		if again, err := ParseSecret(s.Hash); again != s || err != nil {
			t.Errorf("%q is read back as %q, %v", s.Hash, again.Hash, err)
		}
	})
}
