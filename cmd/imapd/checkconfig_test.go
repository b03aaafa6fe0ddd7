package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/certificates"
)

// TestCheckConfigFiles: check-config reports the files and directories with which serve does not start.
func TestCheckConfigFiles(t *testing.T) {
	dir, file := folder(t, "")
	template := filepath.Join(dir, "warning.txt")
	const warning = "From: a@example.org\nSubject: {{.Percent}} %\n\nGrüße\n"
	for _, c := range []struct{ content, conf, want string }{
		{warning, "", ""},
		{"\ufeff" + warning, "", ""},
		{"Subject: no sender\n\n", "", ": quota.warning_message: "},
		{strings.ReplaceAll(warning, "ü", "\xfc"), "", "is not in UTF-8"},
		{warning, "[[listen]]\naddress = 'unix:missing/auth'\nprotocol = 'sasl'\n", "missing does not exist"},
		{warning, "[store]\nkind = 'postgres'\n[store.postgres]\ndsn = 'postgres://db.example.org:x/mail'\n", ": store.postgres.dsn: "},
	} {
		write(t, template, c.content)
		write(t, file, testConfig+"[quota]\nwarning_message = '"+template+"'\n"+c.conf)
		out, err := exec.Command("imapd", "check-config", "-c", file).CombinedOutput()
		if (err != nil) != (c.want != "") || !strings.Contains(string(out), c.want) {
			t.Errorf("%q\n%s: %v\n%s\nwant %q", c.content, c.conf, err, out, c.want)
		}
	}
}

// TestCheckConfigAsService: root can read all files, but the owner of the data directory cannot.
func TestCheckConfigAsService(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can become another user")
	}
	dir, err := os.MkdirTemp("", "service") // other users cannot enter the parents of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	data, file, crt, key := filepath.Join(dir, "data"), filepath.Join(dir, "config.toml"), filepath.Join(dir, "a.crt"), filepath.Join(dir, "a.key")
	if err := certificates.SelfSigned(crt, key); err != nil {
		t.Fatal(err)
	}
	write(t, file, strings.Replace(testConfig, "certificates = []", `certificates = [{cert = "../a.crt", key = "../a.key"}]`, 1))
	for _, err := range []error{os.Chmod(dir, 0o755), os.Chmod(file, 0o644), os.Mkdir(data, 0o700), os.Chown(data, nobody, nobody)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	program := copyProgram(t, dir)
	out, err := exec.Command(program, "check-config", "-c", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "tls.certificates[0].key: open "+key+": permission denied") || !strings.Contains(string(out), "the service runs as the user ") {
		t.Errorf("the key belongs to root: %v\n%s", err, out)
	}

	// The service gets copies.
	copies := filepath.Join(dir, "copies")
	cmd := exec.Command(program, "copy-certificates", "-c", file)
	cmd.Env = append(os.Environ(), certificates.CopiesVariable+"="+copies)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cmd = exec.Command(program, "check-config", "-c", file)
	cmd.Env = append(os.Environ(), certificates.CopiesVariable+"="+copies)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "no faults") {
		t.Errorf("with copies: %v\n%s", err, out)
	}
	if info, err := os.Stat(copies); err != nil || info.Mode().Perm() != 0o750 {
		t.Errorf("other users can read the copies: %v, %v", info, err)
	}
}
