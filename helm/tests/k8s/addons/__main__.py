"""Minimal stand-ins for cloud services and add-ons, one per module. Run `python -m k8s.addons` on the control plane host."""

import threading
import time
import traceback

from .balancers import balancers
from .certificates import certificates
from .metrics import metrics, serve_metrics
from .policies import policies
from .volumes import volumes


def repeat(seconds, *tasks):
    while True:
        for task in tasks:
            try:
                task()
            # Log any error and retry in the next round: the tests disconnect machines on purpose.
            except Exception:  # noqa: BLE001
                traceback.print_exc()
        time.sleep(seconds)


serve_metrics()
# Separate threads, so that an unresponsive machine blocks only the task that queries it.
threading.Thread(target=repeat, args=(1, balancers), daemon=True).start()
threading.Thread(target=repeat, args=(5, metrics), daemon=True).start()
repeat(1, volumes, policies, certificates)
