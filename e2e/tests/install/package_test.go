//go:build linux

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
)

// TestPackages installs Starling's Debian package in a clean system, and uses it as a mail server.
// With STARLING_PACKAGES=FOLDER, as in make package, it tests the packages in this directory. It then
// also installs the package beside Debian's IMAP servers, which downloads a whole system, and runs
// the OCI image. Otherwise it builds packages with the binary of the other tests, which needs the C
// library and so cannot run in the image.
func TestPackages(t *testing.T) {
	e2e.SkipIfShort(t)
	if os.Geteuid() != 0 || runtime.GOOS != "linux" {
		t.Skip("only root can install packages")
	}
	e2e.Need(t, "dpkg", "unshare", "swaks", "curl")
	t.Parallel()
	built := os.Getenv("STARLING_PACKAGES")
	folder := built
	if built == "" {
		folder = t.TempDir()
		packaging(t, "go", "run", ".", "-imapd", e2e.Binary, "-arch", runtime.GOARCH, "-out", folder)
	}
	packages, err := filepath.Glob(filepath.Join(folder, "*_"+debianArch()+".deb"))
	if err != nil || len(packages) != 1 {
		t.Fatalf("packages in %s: %q, %v", folder, packages, err)
	}
	packaging(t, "./try-install", packages[0], releasedPackage(t))
	t.Run("chart", func(t *testing.T) { checkPackagedChart(t, folder) })
	if built == "" {
		return
	}
	t.Run("beside other servers", func(t *testing.T) {
		e2e.Need(t, "mmdebstrap")
		packaging(t, "./try-beside", packages[0])
	})
	images, err := filepath.Glob(filepath.Join(folder, "*-image-"+runtime.GOARCH+".tar"))
	if err != nil || len(images) != 1 {
		t.Fatalf("images in %s: %q, %v", folder, images, err)
	}
	packaging(t, "go", "run", "./run-image", images[0], "check-config")
}

// releasedPackage builds the Debian package of the latest release, and returns its path.
func releasedPackage(t *testing.T) string {
	commit := e2e.PreviousRelease
	program := e2e.BuildRelease(t, commit)
	source := e2e.ReleasedSource(t, commit)
	folder := t.TempDir()
	packaging(t, "go", "run", ".", "-deb", "-source", source, "-imapd", program, "-arch", runtime.GOARCH, "-out", folder)
	packages, err := filepath.Glob(filepath.Join(folder, "*.deb"))
	if err != nil || len(packages) != 1 {
		t.Fatalf("packages in %s: %q, %v", folder, packages, err)
	}
	return packages[0]
}

// checkPackagedChart checks that Helm renders the chart of a release, and reads its appVersion.
func checkPackagedChart(t *testing.T, folder string) {
	charts, err := filepath.Glob(filepath.Join(folder, "starling-*.tgz"))
	if err != nil || len(charts) != 1 {
		t.Fatalf("charts in %s: %q, %v", folder, charts, err)
	}
	program := e2e.Conda(t, "helm")
	if shown := e2e.Run(t, program, "show", "chart", charts[0]); !strings.Contains(shown, "appVersion: ") {
		t.Errorf("the chart has no appVersion:\n%s", shown)
	}
	config := e2e.WriteFile(t, t.TempDir(), "config.toml", withPool)
	rendered := e2e.Run(t, program, "template", "mail", charts[0], "--set", "image=starling:test", "--set-file", "config="+config)
	if !strings.Contains(rendered, "kind: StatefulSet") {
		t.Errorf("the chart has no StatefulSet:\n%s", rendered)
	}
}

// debianArch returns Debian's name of this machine's architecture.
func debianArch() string {
	if runtime.GOARCH == "arm" {
		return "armhf"
	}
	return runtime.GOARCH
}

// packaging runs a command in the directory packaging. Temporary files end with the test.
func packaging(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = "../packaging"
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "SOURCE_DATE_EPOCH=1790000000")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}
