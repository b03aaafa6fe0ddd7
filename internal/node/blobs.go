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

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/blob/fs"
	"github.com/starling-mail/starling/blob/s3"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/atomicfile"
	"github.com/starling-mail/starling/internal/cafile"
)

// openBlobs opens the storage for large bodies: the object store, the directory that the cluster
// shares, or a directory of this node. If subdir is not empty, the blobs are below it.
// Blob names never begin with the name of a subdirectory. The caller has the
// lock of the data directory.
func openBlobs(ctx context.Context, c *config.Config, subdir string) (blob.Store, error) {
	if c.Store.S3.Endpoint != "" {
		o := c.Store.S3
		if subdir != "" {
			o.Prefix += subdir + "/"
		}
		return openS3(ctx, &o)
	}
	dir := cmp.Or(c.Store.Postgres.Blobs, filepath.Join(c.Server.DataDir, "blobs"))
	files, err := fs.OS(filepath.Join(dir, subdir))
	if err != nil {
		return nil, err
	}
	writer, err := blobWriter(c.Server.DataDir)
	if err != nil {
		return nil, err
	}
	return fs.OpenShared(files, writer)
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

func openS3(ctx context.Context, c *config.S3) (blob.Store, error) {
	roots, err := cafile.Load(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("store.s3.ca_file: %w", err)
	}
	o := s3Options(c)
	o.RootCAs, o.RootsFile = roots, c.CAFile
	return s3.Open(ctx, o)
}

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
