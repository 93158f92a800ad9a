// Package objects is the object layer below the S3 and Swift protocols.
//
// A protocol authenticates a request and describes it as a [Caller]. The caller opens a bucket and
// gets a [Handle], whose [Guard] applies grants, policies and ACLs. Only an authorised upload gets
// a [Writer], which applies quotas and retention. Mail is hidden from every caller without a grant.
//
// # Layout
//
// The record of an object or a bucket is an extended attribute of its file or directory. Below a
// bucket's directory are also:
//
//	.s3/odd/...       objects whose keys are not paths: "a//b", "..", "a" beside "a/b"
//	.s3/versions/...  earlier versions and delete markers
//	.s3/uploads/ID/   parts of multipart uploads
//
// # Atomicity
//
// An object is written as a file without a name. One link then replaces the file that the gateway
// last saw (objstore.Link.Over). If another writer was faster, the link fails and the gateway retries.
// Most small objects need only one change, which onestep.go describes.
package objects
