// Run-image unpacks an image of Starling, and runs the program in it with the given arguments, as
// Podman and Docker do, but in a plain chroot. It needs root, and serves as a test.
package main

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func main() {
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "run-image:", err)
		os.Exit(1)
	}
}

func run(file string, args []string) error {
	img, err := tarball.ImageFromPath(file, nil)
	if err != nil {
		return err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return err
	}
	root, err := os.MkdirTemp("", "starling-image")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	if err := os.Chmod(root, 0o755); err != nil {
		return err
	}
	if err := unpack(mutate.Extract(img), root); err != nil {
		return err
	}
	owner, err := userID(root, "imapd")
	if err != nil {
		return err
	}
	cmd := exec.Command(config.Config.Entrypoint[0], args...)
	cmd.Env, cmd.Dir = config.Config.Env, "/"
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: owner, Gid: owner}}
	return cmd.Run()
}

// unpack writes the directories and files of an archive below root.
func unpack(r io.ReadCloser, root string) (err error) {
	defer func() { err = errors.Join(err, r.Close()) }()
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(root, filepath.Clean("/"+h.Name))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			err = writeFile(path, archive)
		}
		if err != nil {
			return err
		}
		if err := errors.Join(os.Chown(path, h.Uid, h.Gid), os.Chmod(path, fs.FileMode(h.Mode).Perm())); err != nil {
			return err
		}
	}
}

func writeFile(path string, r io.Reader) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}

// userID returns the ID of a user in the image.
func userID(root, name string) (uint32, error) {
	text, err := os.ReadFile(filepath.Join(root, "etc/passwd"))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(line, ":"); len(fields) > 2 && fields[0] == name {
			id, err := strconv.ParseUint(fields[2], 10, 32)
			return uint32(id), err
		}
	}
	return 0, fmt.Errorf("the image has no user %q", name)
}
