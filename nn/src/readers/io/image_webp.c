/* SPDX-License-Identifier: MIT */
/* The decoder of animations also takes still images, as in Pillow. */
#include "image_decoder.h"

#include <string.h>

#include <webp/decode.h>
#include <webp/demux.h>

enum { EXIF_MAX = 1 << 12 }; /* the orientation is in the first directory */

static unsigned orientation_of(const WebPDemuxer *container)
{
    static const char prefix[6] = "Exif\0"; /* libexif needs it, and most writers omit it */
    uint8_t exif[sizeof prefix + EXIF_MAX];
    WebPChunkIterator found;

    if (!WebPDemuxGetChunk(container, "EXIF", 1, &found))
        return 1;
    const size_t len = found.chunk.size < EXIF_MAX ? found.chunk.size : EXIF_MAX;
    const bool has_prefix =
        len >= sizeof prefix && memcmp(found.chunk.bytes, prefix, sizeof prefix) == 0;
    const size_t at = has_prefix ? 0 : sizeof prefix;

    memcpy(exif, prefix, sizeof prefix);
    if (len > 0)
        memcpy(exif + at, found.chunk.bytes, len);
    WebPDemuxReleaseChunkIterator(&found);
    return nn_image_exif_orientation(exif, at + len);
}

static bool read_frame(struct image *image, const struct image_request *request)
{
    const WebPData data = {request->bytes, request->len};
    WebPAnimDecoder *decoder = WebPAnimDecoderNew(&data, NULL); /* gives RGBA */
    WebPAnimInfo info;
    uint8_t *frame;
    int time_ms;
    const bool ok = decoder && WebPAnimDecoderGetInfo(decoder, &info) &&
                    info.canvas_height == image->height && info.canvas_width == image->width &&
                    WebPAnimDecoderGetNext(decoder, &frame, &time_ms);

    if (ok) {
        memcpy(image->pixels, frame, (size_t)image->height * image->width * IMAGE_PIXEL);
        nn_image_flatten(image, request);
        nn_image_orient(image, orientation_of(WebPAnimDecoderGetDemuxer(decoder)));
    }
    WebPAnimDecoderDelete(decoder);
    return ok;
}

int nn_webp_decode(struct image *image, const struct image_request *request)
{
    int width, height;

    if (WebPGetInfo(request->bytes, request->len, &width, &height)) {
        const int err = nn_image_allocate(image, request, (uint32_t)height, (uint32_t)width);

        if (err || read_frame(image, request))
            return err;
    }
    return file_fail(request->error, NN_EFORMAT, request->path,
                     "invalid WebP: the file is truncated or corrupt");
}
