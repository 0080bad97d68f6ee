"""The two sections of the benchmark page that describe one node and a full deployment."""

from report import LIMITS, REGISTRY, replace_section, versions

# The parts of the first section. The README repeats some of their rows.
HEADLINE = ("deployed", "manifest", "blob-get", "blob-push", "images", "idle")
PROGRAMS = ("roadstead", "Distribution", "docker-registry", "nginx", "olareg", "zot")

RESULTS = """
Measured by `{command}` at commit {commit} (`make bench`).
Machine: {machine}.
Versions: {versions}.

### Results

{measured}

### Method

"""

HEADLINE_METHOD = """\
- **Deployment**: three nodes of each registry behind HAProxy, on MinIO without redirects, with TLS at the proxy and htpasswd (bcrypt cost 5). For 20 s, 100 `crane` processes pull four images and four processes push new ones, each of ten 256 KiB layers. The other repositories are idle. Percentiles cover every request in HAProxy's log. The clients, proxy and store share the machine and use most of its CPU time. Only a few pushes finish in each run, so their figures are rough.
- **Manifest GET**: `wrk` with one thread and 16 connections, for one tag. zot is its minimal build, without extensions, with the default storage settings and an access log.
- **Blob GET**: 100 MiB from the page cache over one connection. The client discards the data in the kernel.
- **Blob push**: unique 64 MiB blobs by POST, PATCH and PUT over one connection. Before each round, earlier files are evicted from the page cache and 1 GB of memory is touched, so no server pays for the VM's first page faults.
- **Small images**: a unique config, 1 KiB layer and tagged manifest, over eight connections to separate repositories.
- **Idle**: empty data directories.

The table shows medians of alternating rounds; the deployment runs once. Clients and servers share cores, except in blob GET, where they are pinned to one each.

### Where the time goes

- **Blob GET**: `sendfile` and loopback TCP in the kernel, as for nginx (`perf record -g`).
- **Blob push**: SHA-256 takes a third of the CPU time with `sha_ni`, and most of it without. Without SHA instructions, expect about the same CPU time as Distribution.
- **Idle memory**: most of it is the mapped executable (`RssFile`), which the kernel can evict.
- **Small images**: fsyncs and thread wake-ups. Each request waits for its log entry.

### Caveats

- Roadstead fsyncs the blob, its directory and the log. Distribution fsyncs files but not directories. olareg does not fsync.
- In the deployment, Distribution runs bcrypt on every request, while Roadstead caches verified passwords.
- The small-image clients are Python processes on the same cores, which narrows the gaps between servers.
- Only Roadstead runs a Raft log and a database, which add startup time and idle memory.
- Both versions of Distribution use Debian's configuration, with the in-memory descriptor cache and without authentication or trace export. All servers log to a file; olareg has no access log.
- nginx serves a static file of the same size with `sendfile`.
"""

LIMITS_METHOD = """\
- **TLS blob GET**: 100 MiB, with the same cipher suite on both servers.
- **Slow disk**: the small images of the previous section, while `strace` adds 5 ms to each fsync.
- **Growth**: 100,000 repositories plus one with 100,000 tags, compared with 101 of each. Both registries restart after seeding, and requests pick random targets. 10,000 tags are pushed before each timed start so that there is a log to replay. The client and the server are pinned to one core each. A first GET reads and decompresses one block, and a tag page two or three.
- **Uploads**: 64 concurrent 100 MB uploads to a new server.
- **Authentication**: the manifest GET of the previous section, with each kind of credential.
- **Metadata size**: a backup of 5,000 images in 50 repositories. Each has a tag, a config, three new layers and seven shared ones.

The table shows medians of alternating rounds; the uploads and the metadata size run once.
"""


def write_headline(path, report, parts):
    replace_section(path, REGISTRY, REGISTRY + report.page(RESULTS, "run", parts, versions(PROGRAMS)) + HEADLINE_METHOD)


def write_limits(path, report, parts):
    replace_section(path, LIMITS, LIMITS + report.page(RESULTS, "run", parts, versions(PROGRAMS)) + LIMITS_METHOD)
