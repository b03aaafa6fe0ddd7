package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/starling-mail/starling/mailbox"
)

// failure wraps an error of the object store in a *mailbox.Error of the matching Kind.
func failure(op string, err error) error {
	if err == nil {
		return nil
	}
	kind, text := mailbox.Other, ""
	resp := response(err)
	switch {
	case resp.Code == minio.NoSuchKey:
		kind = mailbox.NonExistent
	case resp.StatusCode == http.StatusInsufficientStorage:
		kind, text = mailbox.Unavailable, "the disk is full"
	case resp.StatusCode >= 500, resp.StatusCode == http.StatusTooManyRequests, resp.StatusCode == http.StatusRequestTimeout,
		// The next three errors count as temporary: mail waits until an administrator has corrected
		// the credentials, the permissions or the bucket.
		resp.StatusCode == http.StatusUnauthorized, resp.StatusCode == http.StatusForbidden, resp.Code == minio.NoSuchBucket,
		resp.Code == minio.NoSuchUpload, // an earlier request, whose answer was lost, has completed the upload
		network(err):
		kind = mailbox.Unavailable
	}
	return &mailbox.Error{Kind: kind, Op: op, Text: text, Err: fmt.Errorf("blob/s3: %w", err)}
}

// response returns the server's error response in err's tree, or the zero ErrorResponse.
// minio.ToErrorResponse does not unwrap errors.
func response(err error) minio.ErrorResponse {
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	return resp
}

// network reports whether the connection failed before the whole answer arrived.
func network(err error) bool {
	_, ok := errors.AsType[net.Error](err) // also a *url.Error
	return ok || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF)
}

// Refused reports whether Open has failed because the server refuses this node, or because this
// node does not trust the server's certificate. Unlike an outage, such a fault does not end by
// itself.
func Refused(err error) bool {
	status := response(err).StatusCode
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return untrusted || status == http.StatusUnauthorized || status == http.StatusForbidden
}
