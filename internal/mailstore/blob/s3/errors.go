package s3

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7"

	"github.com/starling-mail/starling/mailbox"
)

var errGateway = errors.New("the answer is not that of an object store")

// failure wraps an error of the object store in a *mailbox.Error of the matching Kind.
func failure(op string, err error) error {
	if err == nil {
		return nil
	}
	kind, text := mailbox.Other, ""
	resp := response(err)
	if resp.StatusCode == http.StatusNotFound && !fromObjectStore(resp) {
		err = fmt.Errorf("%w (status 404): %w", errGateway, err)
	}
	switch {
	case resp.StatusCode == http.StatusInsufficientStorage:
		kind, text = mailbox.Unavailable, "the disk is full"
	case resp.StatusCode >= 500, resp.StatusCode == http.StatusTooManyRequests, resp.StatusCode == http.StatusRequestTimeout,
		// The next four errors count as temporary: mail waits until an administrator has corrected
		// the credentials, the permissions or the bucket.
		resp.StatusCode == http.StatusUnauthorized, resp.StatusCode == http.StatusForbidden, resp.StatusCode == http.StatusNotFound,
		concernsCredentials(resp),
		!fromObjectStore(resp): // the network has failed, or a gateway has answered
		kind = mailbox.Unavailable
	}
	return &mailbox.Error{Kind: kind, Op: op, Text: text, Err: fmt.Errorf("blob/s3: %w", err)}
}

// concernsCredentials reports whether a status 400 blames the credentials, and not the request.
func concernsCredentials(resp minio.ErrorResponse) bool {
	return refusesToken(resp) || refusesAuthorization(resp)
}

// refusesToken reports whether a status 400 blames the session token of a role. The next token may work.
func refusesToken(resp minio.ErrorResponse) bool {
	switch resp.Code {
	case "ExpiredToken", "ExpiredTokenException", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired":
		return resp.StatusCode == http.StatusBadRequest
	}
	return false
}

// refusesAuthorization reports whether a status 400 blames the key or the signature, like a 403. Object
// stores differ in which of the two they send.
func refusesAuthorization(resp minio.ErrorResponse) bool {
	switch resp.Code {
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidSecurity",
		"AuthorizationHeaderMalformed", "AuthorizationQueryParametersError", "CredentialsNotSupported",
		"MissingSecurityHeader", "MissingSecurityElement", "MalformedSecurityHeader":
		return resp.StatusCode == http.StatusBadRequest
	}
	return false
}

// response returns the server's error response in err's tree, or the zero ErrorResponse.
// minio.ToErrorResponse does not unwrap errors.
func response(err error) minio.ErrorResponse {
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	return resp
}

// fromObjectStore reports whether the object store has sent an error response. For the answer of a
// gateway, package minio invents a code: any 404 becomes NoSuchKey or NoSuchBucket.
func fromObjectStore(resp minio.ErrorResponse) bool {
	return resp.XMLName.Local == "Error" || resp.RequestID != ""
}

// answered reports whether the object store itself has answered with this error code.
func answered(err error, code string) bool {
	resp := response(err)
	return resp.Code == code && fromObjectStore(resp)
}

// readFailure is failure for a request that reads a blob, which may be missing.
func readFailure(op string, err error) error {
	if answered(err, minio.NoSuchKey) {
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: fmt.Errorf("blob/s3: %w", err)}
	}
	if resp := response(err); resp.StatusCode == http.StatusForbidden && fromObjectStore(resp) {
		err = fmt.Errorf("%w: %w", os.ErrPermission, err)
	}
	return failure(op, err)
}

// Refused reports whether Open has failed because the server refuses this node, or because this
// node does not trust the server's certificate. Unlike an outage, such a fault does not end by
// itself.
func Refused(err error) bool {
	resp := response(err)
	denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return untrusted || denied || refusesAuthorization(resp)
}
