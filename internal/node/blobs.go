package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/internal/network/cafile"
)

// openBlobs opens the storage for large bodies: the object store, the directory that the cluster
// shares, or a directory of this node. If subdir is not empty, the blobs are below it.
// Blob names never begin with the name of a subdirectory. The caller has the
// lock of the data directory.
func openBlobs(ctx context.Context, c *config.Config, subdir string, log zerolog.Logger) (blob.Store, error) {
	if c.Store.S3.Endpoint != "" {
		o := c.Store.S3
		if subdir != "" {
			o.Prefix += subdir + "/"
		}
		temporary, err := makeTempDir(c)
		if err != nil {
			return nil, err
		}
		return openS3(ctx, &o, temporary, log)
	}
	dir := cmp.Or(c.Store.Postgres.Blobs, filepath.Join(c.Server.DataDir, "blobs"))
	dir = filepath.Join(dir, subdir)
	files, err := fs.OS(dir)
	if err != nil {
		return nil, err
	}
	writer, err := blobWriter(c.Server.DataDir)
	if err != nil {
		return nil, err
	}
	blobs, err := fs.OpenShared(files, writer)
	if err != nil {
		return nil, err
	}
	return watchFolder(blobs, dir)
}

// A watchedFolder is a blob store that notices when its directory is replaced. Package postgres asks it
// before it acknowledges a large message.
type watchedFolder struct {
	blob.Store
	// dir stays open until it is garbage. Some network file systems would otherwise give the
	// directory another inode number.
	dir    *os.File
	opened os.FileInfo
}

func watchFolder(blobs blob.Store, path string) (blob.Store, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	opened, err := dir.Stat()
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return &watchedFolder{Store: blobs, dir: dir, opened: opened}, nil
}

// Replaced reports whether the path leads to another directory now.
func (f *watchedFolder) Replaced() bool {
	now, err := os.Stat(f.dir.Name())
	return err == nil && !os.SameFile(now, f.opened) // the next use of a blob reports the error
}

// blobWriterFile is a file in the data directory with a random name, see blobWriter.
const blobWriterFile = "blob-writer"

// blobWriter returns the name under which this process writes incomplete blobs. When it opens the
// blobs, it deletes all incomplete ones of this name, so no running process may have the same.
//
// The name of the node is not enough: nodes outside a cluster have none, and a command may run with
// a copy of a node's configuration. But only one process has the lock of a data directory. The name
// includes the host and the path, because data directories get copied with their machines.
func blobWriter(dataDir string) (string, error) {
	path := filepath.Join(dataDir, blobWriterFile)
	random, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		random = []byte(rand.Text() + "\n")
		err = atomicfile.Write(path, random, 0o600)
	}
	if err != nil {
		return "", err
	}
	host, err := os.Hostname()
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%s", host, path, random))
	return hex.EncodeToString(sum[:8]), nil
}

func openS3(ctx context.Context, c *config.S3, tempDir string, log zerolog.Logger) (blob.Store, error) {
	roots, err := cafile.Load(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("store.s3.ca_file: %w", err)
	}
	o := s3Options(c)
	o.RootCAs, o.RootsFile = roots, c.CAFile
	o.TempDir = tempDir
	o.Log = log
	store, err := s3.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return bucket{store}, nil
}

// A bucket is a blob store for which package postgres saves requests.
type bucket struct{ *s3.Store }

func s3Options(c *config.S3) s3.Options {
	return s3.Options{
		Insecure:    !c.TLS,
		Chunk:       int(c.ReadSize),
		Endpoint:    c.Endpoint,
		Bucket:      c.Bucket,
		Prefix:      c.Prefix,
		Region:      c.Region,
		AccessKey:   c.AccessKey,
		SecretKey:   c.SecretKey,
		PathStyle:   c.PathStyle,
		PartSize:    int(c.PartSize),
		Connections: c.Connections,
		Timeout:     c.Timeout,
		Retries:     c.Retries,
	}
}
