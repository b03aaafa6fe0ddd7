package dovecot

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// binary is the path in Debian's package; /usr/sbin is not in every user's PATH.
const binary = "/usr/sbin/dovecot"

// root returns the directory of the system whose Dovecot the tests use, or "" for this machine's own.
// See scripts/install-debian-13.
func root() string { return os.Getenv("STARLING_DOVECOT_ROOT") }

// enterRoot runs the command in its arguments after the first two, in the system in the directory $1.
// The directory $2 is the same inside and outside. Mounts end with the command's mount namespace.
const enterRoot = `root=$1 shared=$2
shift 2
mkdir -p "$root$shared"
for folder in /dev /proc "$shared"; do
	mount --rbind "$folder" "$root$folder"
done
exec chroot "$root" "$@"`

// Command returns the command line that runs a program on the system with Dovecot. The process has
// the same ID as the program, and sees the same network and the same temporary directory as the caller.
func Command(program string, args ...string) []string {
	if root() == "" {
		return append([]string{program}, args...)
	}
	return append([]string{"unshare", "--mount", "sh", "-ec", enterRoot, "sh", root(), os.TempDir(), program}, args...)
}

// installed reports whether the system with Dovecot has a file.
func installed(path string) bool {
	_, err := os.Stat(filepath.Join(root(), path))
	return !errors.Is(err, os.ErrNotExist)
}

// HasXapian reports whether the plugin for Config.Xapian is installed.
func HasXapian() bool { return installed("/usr/lib/dovecot/modules/lib21_fts_xapian_plugin.so") }

// Version returns the version of the installed Dovecot, such as "2.3.19.1".
func Version() (string, error) {
	if !installed(binary) {
		return "", ErrMissing
	}
	line := Command(binary, "--version")
	out, err := exec.Command(line[0], line[1:]...).Output()
	version, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	return version, err
}

// Series returns the first two numbers of the Version: "2.3" or "2.4". Their configurations differ.
func Series() (string, error) {
	version, err := Version()
	numbers := strings.Split(version, ".")
	return strings.Join(numbers[:min(2, len(numbers))], "."), err
}
