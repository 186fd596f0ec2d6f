#!/usr/bin/env python3
"""Lists the active leases at one revision, then prints every later change.

Usage: leases.py CA CERT KEY HOST:PORT...
"""
import ipaddress
import itertools
import pathlib
import sys
import time

import grpc
from leasehold.v1 import admin_pb2, admin_pb2_grpc, lease_pb2, leases_pb2, leases_pb2_grpc

ca, cert, key = (pathlib.Path(name).read_bytes() for name in sys.argv[1:4])
credentials = grpc.ssl_channel_credentials(ca, key, cert)
# Every store node's certificate includes this host name. Watch messages can exceed gRPC's default size limit.
options = [("grpc.ssl_target_name_override", "leasehold-store"), ("grpc.max_receive_message_length", 64 << 20)]
nodes = itertools.cycle([grpc.secure_channel(address, credentials, options) for address in sys.argv[4:]])


def show(what, prefix, duid):
    print(what, f"{ipaddress.IPv6Address(prefix.address)}/{prefix.length_bits}", duid.hex(), flush=True)


def pause(error):
    """Waits briefly if the request can be retried on another node; otherwise raises the error."""
    is_follower = any(name == "leasehold-leader" for name, _ in error.trailing_metadata() or ())
    if not is_follower and error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED):
        raise error
    print("trying the next node:", error.details(), file=sys.stderr)
    time.sleep(0.2)


def list_leases(node):
    """Prints all pages and returns their revision."""
    request = admin_pb2.PageLeasesRequest(selection=admin_pb2.ListLeasesRequest(state=lease_pb2.LEASE_STATE_ACTIVE))
    while True:
        page = admin_pb2_grpc.AdminStub(node).PageLeases(request, timeout=10)
        for info in page.leases:
            show("has", info.lease.prefix, info.lease.binding.duid)
        if not page.next_page_token:
            return page.revision
        request.page_token = page.next_page_token


revision = None
for node in nodes:
    try:
        if revision is None:
            revision = list_leases(node)
            print("listed", flush=True)
        for chunk in leases_pb2_grpc.LeasesStub(node).Watch(leases_pb2.WatchLeasesRequest(after=revision)):
            for lease in chunk.leases:
                show("lost" if lease.ended else "got", lease.prefix, lease.duid)
            revision = chunk.revision
    except grpc.RpcError as error:
        if error.code() == grpc.StatusCode.OUT_OF_RANGE:
            print("restarting the listing:", error.details(), file=sys.stderr)
            revision = None
        else:
            pause(error)
