package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"
)

// writeArchive writes all files to a compressed archive, whose only directory can be unpacked to
// /usr/local.
func (r *release) writeArchive(tree, arch string) (string, error) {
	name := "starling-" + r.version + "-linux-" + arch
	file := filepath.Join(r.out, name+".tar.gz")
	return file, r.compress(file, tree, name)
}

// compress writes a directory to a compressed archive, in which it has the given name.
func (r *release) compress(file, folder, name string) (err error) {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	compressed := gzip.NewWriter(f)
	archive := tar.NewWriter(compressed)
	if err := addTree(archive, folder, name, r.date); err != nil {
		return err
	}
	return errors.Join(archive.Close(), compressed.Close())
}

// addTree adds a directory to an archive, with the given name. All files belong to root and get the
// given date.
func addTree(archive *tar.Writer, folder, name string, date time.Time) error {
	return filepath.WalkDir(folder, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		below, err := filepath.Rel(folder, file)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		h := &tar.Header{
			Name:    path.Join(name, filepath.ToSlash(below)),
			Mode:    int64(info.Mode().Perm()),
			ModTime: date,
			Format:  tar.FormatPAX,
		}
		if d.IsDir() {
			h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
			return archive.WriteHeader(h)
		}
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		_, err = io.Copy(archive, f)
		return errors.Join(err, f.Close())
	})
}
