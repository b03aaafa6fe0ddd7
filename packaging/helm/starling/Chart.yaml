apiVersion: v2
name: starling
description: A tier of IMAP nodes, in front of mail servers or over PostgreSQL and S3
type: application
# `make package` replaces version and adds appVersion.
version: 0.1.0
kubeVersion: ">=1.27.0-0"
