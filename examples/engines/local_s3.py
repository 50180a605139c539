"""Points a library at the test's MinIO."""

import os


def use(address: str) -> None:
    """Replaces all AWS variables, so that no request can go to your own account."""
    for name in [name for name in os.environ if name.upper().startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(
        AWS_ENDPOINT_URL=f"http://{address}",
        AWS_ALLOW_HTTP="true",
        AWS_REGION="us-east-1",
        AWS_EC2_METADATA_DISABLED="true",
    )
    # MinIO's default account has this word as its name and as its password.
    os.environ.update(dict.fromkeys(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"], "minioadmin"))
