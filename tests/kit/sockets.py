"""Finds the other end of a local TCP connection, as sock_diag(7) describes."""

import socket
import struct

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
ALL_STATES = NO_COOKIE = 0xFFFFFFFF
HEADER = struct.Struct("=IHHII")
# The offset of `idiag_inode` in `inet_diag_msg`.
INODE_OFFSET = 68


def peer_inode(connection: socket.socket) -> int:
    """Returns the inode of the IPv4 socket at the other end, or 0 if it is closed.

    Reading /proc/net/tcp instead would take long enough on a busy machine to make a relayed link slow.
    """
    (source, source_port), (target, target_port) = connection.getpeername(), connection.getsockname()
    request = (
        struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, ALL_STATES)
        + struct.pack("!HH16s16s", source_port, target_port, socket.inet_aton(source), socket.inet_aton(target))
        + struct.pack("=III", 0, NO_COOKIE, NO_COOKIE)
    )
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0) + request)
        response = kernel.recv(4096)
    if HEADER.unpack_from(response)[1] != SOCK_DIAG_BY_FAMILY:
        return 0
    return int(struct.unpack_from("=I", response, HEADER.size + INODE_OFFSET)[0])
