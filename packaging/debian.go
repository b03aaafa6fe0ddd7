package main

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
)

// writeDebian writes the Debian package that debian/nfpm.yaml describes.
func (r *release) writeDebian(tree, arch string) (_ string, err error) {
	version := debianVersion(r.version, r.countCommits())
	values := map[string]string{"VERSION": version, "ARCH": arch, "TREE": tree, "SOURCE": r.source}
	if arch == "arm" {
		values["ARCH"] = "arm7" // nfpm's name for Debian's armhf
	}
	template := filepath.Join(r.source, "packaging/debian/nfpm.yaml")
	conf, err := nfpm.ParseFileWithEnvMapping(template, func(name string) string { return values[name] })
	if err != nil {
		return "", err
	}
	conf.MTime = r.date
	info, err := conf.Get("deb")
	if err != nil {
		return "", err
	}
	scripts := []*string{&info.Scripts.PreInstall, &info.Scripts.PostInstall, &info.Scripts.PreRemove, &info.Scripts.PostRemove}
	for _, script := range scripts {
		*script = filepath.Join(r.source, *script)
	}
	file := filepath.Join(r.out, deb.Default.ConventionalFileName(info))
	f, err := os.Create(file)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return file, deb.Default.Package(info, f)
}
