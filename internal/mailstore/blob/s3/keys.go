package s3

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/starling-mail/starling/internal/base/secret"
)

// A client sends requests with one pair of keys.
type client struct {
	minio.Core
	accessKey, secretKey string // both empty for the machine's role
}

func (c client) hasSameKeys(other client) bool {
	return c.accessKey == other.accessKey && c.secretKey == other.secretKey
}

// newClient does not connect yet. roleURL is as in openWithRoleAt.
func newClient(o Options, accessKey, secretKey, roleURL string) (client, error) {
	creds := credentials.NewStaticV4(accessKey, secretKey, "")
	var transport http.RoundTripper = verified{timed{o.Transport, o.Timeout}}
	if accessKey == "" && secretKey == "" {
		role := newRole(o, roleURL)
		creds = credentials.New(role)
		transport = watchingToken{transport, role}
	}
	options := &minio.Options{Creds: creds, Secure: !o.Insecure, Region: o.Region,
		Transport: transport, MaxRetries: o.Retries}
	if o.PathStyle {
		options.BucketLookup = minio.BucketLookupPath
	}
	inner, err := minio.New(o.Endpoint, options)
	if err != nil {
		return client{}, fmt.Errorf("blob/s3: %w", err)
	}
	return client{Client: inner, accessKey: accessKey, secretKey: secretKey}, nil
}

// request calls send with the client whose keys the object store accepts. send may be called twice.
func (s *Store) request(ctx context.Context, send func(client) error) error {
	return s.client.Use(ctx, func(c client) (secret.Verdict, error) {
		err := send(c)
		if answered(err, minio.NoSuchKey) {
			return secret.Accepted, err
		}
		return secret.Judge(err, rejectsKeys), err
	})
}

func rejectsKeys(err error) bool {
	const unknownKey = "XAdminUserNotFound" // of the Versity gateway, with status 404
	return Refused(err) || answered(err, unknownKey)
}

// trialObject is written with new keys, below Options.Prefix. It is not the name of a blob.
const trialObject = "key-trial"

// ChangeKeys gives further requests other keys; see package secret. Their trial writes, reads and deletes an
// object, since large messages need both rights.
func (s *Store) ChangeKeys(ctx context.Context, accessKey, secretKey string) secret.Outcome {
	next, err := newClient(s.o, accessKey, secretKey, "")
	if err != nil {
		return func() error { return err }
	}
	return s.client.Change(next, func(c client) (secret.Verdict, error) {
		const content = "Starling has tried new keys.\n"
		name := s.o.Prefix + trialObject
		_, err := c.PutObject(ctx, s.o.Bucket, name, strings.NewReader(content), int64(len(content)), "", "",
			minio.PutObjectOptions{DisableContentSha256: true})
		if err == nil {
			err = c.tryRead(ctx, s.o.Bucket, name)
			// A bucket may forbid deleting. The next trial then overwrites the object.
			_ = c.RemoveObject(ctx, s.o.Bucket, name, minio.RemoveObjectOptions{})
		}
		return secret.Judge(err, rejectsKeys), err
	})
}

// tryRead uses GET, because HEAD needs no right to decrypt. Another node's trial may have deleted the object.
func (c client) tryRead(ctx context.Context, bucket, name string) error {
	body, _, _, err := c.GetObject(ctx, bucket, name, minio.GetObjectOptions{})
	switch {
	case answered(err, minio.NoSuchKey):
		return nil
	case err != nil:
		return err
	}
	return body.Close()
}
