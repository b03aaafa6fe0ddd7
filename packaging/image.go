package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is the ID of the user imapd in the image. This user owns the mail.
const imageUser = 990

// writeImage writes an image that contains only imapd and the files it needs. Podman and Docker can
// both load the file.
func (r *release) writeImage(tree, arch string) (_ string, err error) {
	img, err := r.image(tree, arch)
	if err != nil {
		return "", err
	}
	folder := filepath.Join(filepath.Dir(tree), "image-"+arch)
	path, err := layout.Write(folder, empty.Index)
	if err != nil {
		return "", err
	}
	tag := "starling:" + r.version
	names := map[string]string{
		"org.opencontainers.image.ref.name": tag,
		"io.containerd.image.name":          "docker.io/library/" + tag, // the kubelet looks up the full name
	}
	if err := path.AppendImage(img, layout.WithAnnotations(names)); err != nil {
		return "", err
	}
	// Docker does not read the index of OCI images, but a list of its own.
	list, err := dockerManifest(img, tag)
	if err != nil {
		return "", err
	}
	if err := write(filepath.Join(folder, "manifest.json"), list); err != nil {
		return "", err
	}
	if err := r.normalize(folder); err != nil {
		return "", err
	}
	file := filepath.Join(r.out, "starling-"+r.version+"-image-"+arch+".tar")
	f, err := os.Create(file)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	archive := tar.NewWriter(f)
	if err := addTree(archive, folder, "", r.date); err != nil {
		return "", err
	}
	return file, archive.Close()
}

// image returns the image for one architecture.
func (r *release) image(tree, arch string) (v1.Image, error) {
	files, err := r.imageFiles(tree)
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	if img, err = mutate.AppendLayers(img, layer); err != nil {
		return nil, err
	}
	file, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	file = file.DeepCopy()
	file.Created = v1.Time{Time: r.date}
	file.OS = "linux"
	file.Architecture = arch
	if arch == "arm" {
		file.Variant = "v7"
	}
	file.Config = v1.Config{
		// Without User: imapd itself becomes the owner of the mail, and can still listen on port
		// 143.
		Entrypoint:   []string{"/usr/bin/imapd"},
		Cmd:          []string{"serve"},
		StopSignal:   "SIGTERM", // without it, Docker takes each signal for a stop, and ends the restart policy
		Env:          []string{"PATH=/usr/bin"},
		ExposedPorts: map[string]struct{}{"143/tcp": {}, "993/tcp": {}},
		Volumes:      map[string]struct{}{"/etc/imapd": {}, "/var/lib/imapd": {}},
		Labels:       map[string]string{"org.opencontainers.image.version": r.version, "org.opencontainers.image.licenses": "Apache-2.0"},
	}
	return mutate.ConfigFile(img, file)
}

// imageFiles returns the files of the image as an archive.
func (r *release) imageFiles(tree string) ([]byte, error) {
	var b bytes.Buffer
	archive := tar.NewWriter(&b)
	add := func(name string, mode, owner int, data []byte) error {
		h := &tar.Header{
			Name:     name,
			Typeflag: tar.TypeReg,
			Mode:     int64(mode),
			Uid:      owner,
			Gid:      owner,
			Size:     int64(len(data)),
			ModTime:  r.date,
			Format:   tar.FormatPAX,
		}
		if data == nil {
			h.Typeflag = tar.TypeDir
		}
		err := archive.WriteHeader(h)
		if err == nil {
			_, err = archive.Write(data)
		}
		return err
	}
	program, err := os.ReadFile(filepath.Join(tree, "bin/imapd"))
	if err != nil {
		return nil, err
	}
	configuration, err := os.ReadFile(filepath.Join(r.source, "cmd/imapd/installed.toml"))
	if err != nil {
		return nil, err
	}
	copyright, err := os.ReadFile(filepath.Join(tree, "share/doc/starling/copyright"))
	if err != nil {
		return nil, err
	}
	err = errors.Join(
		add("etc/", 0o755, 0, nil),
		add("etc/group", 0o644, 0, []byte("root:x:0:\nimapd:x:990:\n")),
		add("etc/imapd/", 0o755, imageUser, nil),
		add("etc/imapd/config.toml", 0o644, imageUser, configuration),
		add("etc/passwd", 0o644, 0, []byte("root:x:0:0:root:/:/sbin/nologin\nimapd:x:990:990:Starling:/var/lib/imapd:/sbin/nologin\n")),
		add("etc/ssl/certs/", 0o755, 0, nil),
		add("etc/ssl/certs/ca-certificates.crt", 0o644, 0, authorities()),
		add("tmp/", 0o1777, 0, nil),
		add("usr/bin/", 0o755, 0, nil),
		add("usr/bin/imapd", 0o755, 0, program),
		add("usr/share/doc/starling/", 0o755, 0, nil),
		add("usr/share/doc/starling/copyright", 0o644, 0, copyright),
		add("var/lib/imapd/", 0o700, imageUser, nil),
		add("var/lib/imapd-blobs/", 0o700, imageUser, nil), // a volume that nodes share gets this owner
		archive.Close())
	return b.Bytes(), err
}

// authorities returns the certificates of the authorities that Mozilla trusts, for TLS connections
// to other servers. Authorities that are trusted only for a part of their certificates are missing,
// since this format cannot express it.
func authorities() []byte {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			b.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}))
		}
	}
	return b.Bytes()
}

// dockerManifest returns the list of images that Docker reads. It names the files of the OCI
// layout.
func dockerManifest(img v1.Image, tag string) ([]byte, error) {
	manifest, err := img.Manifest()
	if err != nil {
		return nil, err
	}
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	entry := tarball.Descriptor{Config: blob(manifest.Config.Digest), RepoTags: []string{tag}}
	for _, l := range manifest.Layers {
		entry.Layers = append(entry.Layers, blob(l.Digest))
	}
	return json.Marshal(tarball.Manifest{entry})
}
