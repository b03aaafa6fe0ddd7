package s3

import (
	"cmp"
	"crypto/x509"
	"net/http"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
)

// Options configure a Store. Endpoint and Bucket are required. Other zero values mean the defaults.
type Options struct {
	Endpoint string // host or host:port
	Bucket   string // must exist
	Prefix   string // of all object names, such as "mail/"; no other objects may have it
	Region   string // default: as the server reports it

	// AccessKey and SecretKey are the credentials. If both are empty, the Store uses the
	// credentials of the machine's IAM role.
	AccessKey, SecretKey string

	Insecure  bool              // use HTTP, for a server on the same machine or network
	PathStyle bool              // write the bucket's name into the path; default: as the endpoint needs it
	RootCAs   *x509.CertPool    // authorities for the server's certificate; default: the system's
	RootsFile string            // if set, the file of RootCAs, which is read again when it changes
	Transport http.RoundTripper // default: a new one with RootCAs and Connections

	// TempDir is for the parts of uploads beyond MaxInMemory; default: the system's directory for temporary files.
	TempDir string

	PartSize int // size of the parts of an upload; default 8 MiB, at least 5 MiB
	Chunk    int // number of bytes that one request reads; default 1 MiB
	// Timeout limits a request without progress. For reading and deleting it limits all attempts
	// together. Default 30 seconds.
	Timeout time.Duration
	Retries int // attempts for each request; default 3

	Connections int // simultaneous connections; default 64

	Log zerolog.Logger // nothing is logged if unset
}

// minPartSize is the smallest size that S3 accepts for all parts except the last.
const minPartSize = 5 << 20

func (o Options) withDefaults() Options {
	o.PartSize = max(cmp.Or(o.PartSize, defaults.StoreS3PartSize), minPartSize)
	o.Chunk = cmp.Or(o.Chunk, defaults.StoreS3ReadSize)
	o.Timeout = cmp.Or(o.Timeout, defaults.StoreS3Timeout)
	o.Retries = cmp.Or(o.Retries, defaults.StoreS3Retries)
	o.Connections = cmp.Or(o.Connections, defaults.StoreS3Connections)
	if o.Transport == nil {
		o.Transport = newTransport(o)
	}
	return o
}
