"""The job of the Python applications, and the thread that sends it. See ../jobs.py."""
import os, sys, threading, time, uuid

URL = f"redis://127.0.0.1:{os.environ['PORT']}"


def note(name):
    os.write(1, f"done {name}\n".encode())


def keep_sending(send):
    def run():
        while not os.path.exists(os.environ["STOP"]):
            time.sleep(float(os.environ["PAUSE"]))
            try:
                send(name := uuid.uuid4().hex)
                os.write(1, f"sent {name}\n".encode())
            except Exception as error:
                print(repr(error), file=sys.__stderr__, flush=True)
    threading.Thread(target=run, daemon=True).start()
