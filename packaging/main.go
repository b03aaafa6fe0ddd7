// Packaging builds the files of a release for each architecture: a Debian package, an archive for
// other systems, and an OCI image; and the Helm chart. The same commit always gives the same files.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

func main() {
	var r release
	flag.StringVar(&r.ldflags, "ldflags", "", "`flags` with which the linker records the commit; see the Makefile")
	flag.BoolVar(&r.onlyDebian, "deb", false, "build only Debian packages")
	flag.StringVar(&r.out, "out", "dist", "the `folder` of the new files")
	flag.StringVar(&r.source, "source", "..", "the `folder` of Starling's source")
	flag.StringVar(&r.program, "imapd", "", "a built `program` to use for all architectures; empty: build it for each one")
	architectures := flag.String("arch", "amd64,arm64,arm", "`names` of the architectures, as in GOARCH")
	flag.Parse()
	if err := r.buildAll(strings.Split(*architectures, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}

// A release is one version of Starling.
type release struct {
	version     string // as imapd prints it
	ldflags     string
	onlyDebian  bool
	date        time.Time // of all files in packages
	source, out string    // directories
	program     string    // empty: build one for each architecture
}

// buildAll builds the files of all architectures.
func (r *release) buildAll(architectures []string) error {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	temporary, err := os.MkdirTemp("", "starling-packages")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)

	here := filepath.Join(temporary, "imapd") // runs on this machine, and writes the manual pages
	if err := r.compile(here, runtime.GOOS, runtime.GOARCH); err != nil {
		return err
	}
	if err := r.readVersion(here); err != nil {
		return err
	}
	writers := []func(tree, arch string) (string, error){r.writeDebian}
	if !r.onlyDebian {
		writers = append(writers, r.writeArchive, r.writeImage)
	}
	for _, arch := range architectures {
		tree := filepath.Join(temporary, arch)
		if err := r.fill(tree, here, arch); err != nil {
			return fmt.Errorf("%s: %w", arch, err)
		}
		for _, write := range writers {
			file, err := write(tree, arch)
			if err != nil {
				return fmt.Errorf("%s: %w", arch, err)
			}
			fmt.Println(file)
		}
	}
	if r.onlyDebian {
		return nil
	}
	file, err := r.writeChart(temporary)
	if err != nil {
		return fmt.Errorf("chart: %w", err)
	}
	fmt.Println(file)
	return nil
}

// compile builds imapd without C libraries, so that it runs on every Linux system, and with all
// time zones.
func (r *release) compile(file, system, arch string) error {
	if r.program != "" {
		data, err := os.ReadFile(r.program)
		if err != nil {
			return err
		}
		return os.WriteFile(file, data, 0o755)
	}
	ldflags := "-s -w " + r.ldflags
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-tags", "timetzdata",
		"-ldflags", ldflags, "-o", file, "./cmd/imapd")
	cmd.Dir = r.source
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch, "GOARM=7")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}
