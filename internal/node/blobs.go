package node

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/blob/fs"
	"github.com/starling-mail/starling/blob/s3"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/cafile"
)

// openBlobs opens the storage for large bodies: the object store, the folder that the cluster
// shares, or a folder of this node. If the parameter below is not empty, openBlobs uses the
// subfolder with this name. Blob names never begin with the name of a subfolder.
func openBlobs(ctx context.Context, c *config.Config, below string) (blob.Store, error) {
	if c.Store.S3.Endpoint != "" {
		o := c.Store.S3
		if below != "" {
			o.Prefix += below + "/"
		}
		return openS3(ctx, &o)
	}
	folder := cmp.Or(c.Store.Postgres.Blobs, filepath.Join(c.Server.DataDir, "blobs"))
	files, err := fs.OS(filepath.Join(folder, below))
	if err != nil {
		return nil, err
	}
	if !c.Cluster.Enabled {
		return fs.Open(files)
	}
	name, err := nodeName(c)
	if err != nil {
		return nil, err
	}
	return fs.OpenShared(files, name)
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
